package sheaf

import (
	"slices"
	"strconv"
	"strings"
)

// Constraints and affinities refer to properties of a node: node.id, node.name, node.class, node.datacenter,
// node.region, node.attr.NAME as measured or configured, node.driver.NAME ("true" if the driver is healthy, else
// "false") and node.driver.NAME.ATTRIBUTE.

// NodeProperties lists the properties with a fixed name. Names below "node.attr." and "node.driver." are open.
var NodeProperties = []string{"node.id", "node.name", "node.class", "node.datacenter", "node.region"}

// IsNodeProperty reports whether a constraint may refer to ${name}.
func IsNodeProperty(name string) bool {
	if slices.Contains(NodeProperties, name) {
		return true
	}
	for _, prefix := range [...]string{"node.attr.", "node.driver."} {
		if rest, ok := strings.CutPrefix(name, prefix); ok && rest != "" {
			return true
		}
	}
	return false
}

// Property returns a property of the node. ok is false if the node does not have it.
func (n *Node) Property(name string) (string, bool) {
	switch name {
	case "node.id":
		return string(n.ID), true
	case "node.name":
		return n.Name, true
	case "node.class":
		return n.Class, n.Class != ""
	case "node.datacenter":
		return n.Datacenter, true
	case "node.region":
		return n.Region, true
	}
	if attr, ok := strings.CutPrefix(name, "node.attr."); ok {
		v, ok := n.Attributes[attr]
		return v, ok
	}
	rest, ok := strings.CutPrefix(name, "node.driver.")
	if !ok {
		return "", false
	}
	driver, attr, hasAttr := strings.Cut(rest, ".")
	for _, d := range n.Drivers {
		if d.Name != driver {
			continue
		}
		if hasAttr {
			v, ok := d.Attributes[attr]
			return v, ok
		}
		return strconv.FormatBool(d.Healthy), true
	}
	return "", false
}
