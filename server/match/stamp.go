package match

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Stamps reports whether a node's splits have stamps, with which reuse notices more changes.
func Stamps(n *sheaf.Node) bool { return level.OfNode(n.Attributes) >= level.Recovery }
