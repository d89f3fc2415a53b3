package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// nodePurger removes nodes that are down.
type nodePurger struct {
	ui     *output.UI
	force  bool
	filter string
	yes    bool
}

func nodePurge(e *env) *cobra.Command {
	p := &nodePurger{ui: e.ui}
	c := apiCommand(e, "purge NODE", "Remove a node that is down",
		"Removes a node that is down from the cluster. If it holds the only copies of outputs, this needs -force, and the "+
			"outputs are lost.",
		func(ctx context.Context, client *api.Client, node string) error {
			if p.filter != "" {
				return p.purgeMatching(ctx, client)
			}
			n, err := p.purge(ctx, client, node)
			if err != nil {
				return err
			}
			return printNodeState(e.ui, n, "removed")
		})
	c.Flags().BoolVar(&p.force, "force", false, "remove it even if it holds the only copies of outputs")
	c.Flags().StringVar(&p.filter, "filter", "",
		"remove all nodes that are down and match this `EXPRESSION` over the fields of `agent node list -json`, "+
			"for example 'class == \"old\"'")
	c.Flags().BoolVar(&p.yes, "yes", false, "do not ask for confirmation, with -filter")
	acceptFilter(c, "remove", "node")
	return c
}

// maxNamedJobs is how many jobs with results on a node are named.
const maxNamedJobs = 20

// resultsOnNode names the jobs whose only results are on a node. It returns "" if there are none, or if it cannot find out.
func resultsOnNode(ctx context.Context, client *api.Client, node string) string {
	work, _ := client.NodeWork(ctx, node) // the removal itself reports errors
	names := strings.Join(work.Results[:min(len(work.Results), maxNamedJobs)], ", ")
	if more := len(work.Results) - maxNamedJobs; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return names
}

// purge removes one node, and names the jobs that lose results with it.
func (p *nodePurger) purge(ctx context.Context, client *api.Client, node string) (sheaf.Node, error) {
	jobs := resultsOnNode(ctx, client, node)
	n, err := client.PurgeNode(ctx, node, p.force)
	switch {
	case jobs == "":
	case err == nil:
		p.ui.Warnf("these jobs have lost results with node %s: %s\n`agent job retry -lost RUN` recomputes them", n.Name, jobs)
	case sheaf.ClassOf(err) == sheaf.Conflict:
		p.ui.Hintf("these jobs have results only on node %s: %s", node, jobs)
	}
	return n, err
}

// purgeMatching removes the nodes that match the filter and are down. It continues after a failure.
func (p *nodePurger) purgeMatching(ctx context.Context, client *api.Client) error {
	fetch := func(r api.Read) ([]sheaf.Node, api.Meta, error) { return client.Nodes(ctx, r) }
	nodes, err := pager[sheaf.Node]{pageFlags: pageFlags{filter: p.filter}, fetch: fetch}.all(p.ui)
	if err != nil {
		return err
	}
	nodes = slices.DeleteFunc(nodes, func(n sheaf.Node) bool { return n.Status != sheaf.NodeDown })
	if len(nodes) > 0 && !p.yes {
		for _, n := range nodes {
			fmt.Fprintf(p.ui.Stderr, "%s  %s\n", n.ID, phrase.Escape(n.Name))
		}
		if err := p.ui.Confirm(fmt.Sprintf("remove %s?", phrase.Count(len(nodes), "node"))); err != nil {
			return err
		}
	}
	removed := []sheaf.Node{}
	var ids []string
	var errs []error
	for _, n := range nodes {
		if _, err := p.purge(ctx, client, string(n.ID)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", n.Name, err))
			continue
		}
		removed = append(removed, n)
		ids = append(ids, string(n.ID))
	}
	ok, err := p.ui.Encode(removed, ids...)
	if !ok {
		p.ui.Printf("%s removed\n", phrase.Count(len(removed), "node"))
	}
	if len(errs) > 0 {
		return sheaf.ClassOf(errs[0]).Errorf("%s could not be removed", phrase.Count(len(errs), "node")).WithCause(errors.Join(errs...))
	}
	return err
}
