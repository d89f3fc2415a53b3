package match

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// SupportsStamps reports whether a node's splits have stamps, with which reuse detects more changes.
func SupportsStamps(n *sheaf.Node) bool { return level.ForNode(n.Attributes) >= level.Recovery }
