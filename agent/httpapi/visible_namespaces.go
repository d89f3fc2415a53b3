package httpapi

import (
	"context"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Nodes, pools and join tokens belong to no namespace, but name some, with their directories and buckets. A caller gets only the names
// that it can see in the list of namespaces, and what those may use.

// visibleNamespaces returns the names and patterns that the caller may see. Of another pattern, it returns the namespaces that the caller
// may see.
func visibleNamespaces(ctx context.Context, snap *state.Snapshot, patterns []string) []string {
	who, visible := aclFrom(ctx), []string{}
	for _, pattern := range patterns {
		if who.CanSee(pattern) {
			visible = append(visible, pattern)
			continue
		}
		for namespace := range snap.Namespaces() {
			if (sheaf.NamespacePatterns{pattern}).Match(namespace.Name) && who.CanSee(namespace.Name) {
				visible = append(visible, namespace.Name)
			}
		}
	}
	return visible
}

// visibleNode returns a node as the caller may see it.
func visibleNode(ctx context.Context, snap *state.Snapshot, n sheaf.Node) sheaf.Node {
	if aclFrom(ctx).IsManagement() {
		return n
	}
	sources := n.Sources
	n.Sources = nil
	if n.Transient != nil {
		n.Transient = new(*n.Transient)
		if n.Transient.Namespaces = visibleNamespaces(ctx, snap, n.Transient.Namespaces); len(n.Transient.Namespaces) == 0 {
			return n
		}
	}
	for _, source := range sources {
		if source.Namespaces != "" {
			source.Namespaces = sheaf.NamespacePatterns(visibleNamespaces(ctx, snap, strings.Split(source.Namespaces, ","))).Join()
			if source.Namespaces == "" {
				continue
			}
		}
		n.Sources = append(n.Sources, source)
	}
	return n
}

// visiblePool returns a pool as the caller may see it. A launcher needs its sources, and may change nodes.
func visiblePool(ctx context.Context, snap *state.Snapshot, p sheaf.PoolStatus) sheaf.PoolStatus {
	visible := visibleNamespaces(ctx, snap, p.Namespaces)
	if slices.Equal(visible, p.Namespaces) {
		return p
	}
	p.Namespaces = visible
	if len(visible) == 0 && !aclFrom(ctx).Allows(WriteNodes, "") {
		p.Node.Sources, p.Launcher = nil, nil
	}
	for i := range p.Nodes {
		if p.Nodes[i].Mismatch != "" { // it may name the inputs of any run
			p.Nodes[i].Mismatch = "it differs from the template"
		}
	}
	return p
}
