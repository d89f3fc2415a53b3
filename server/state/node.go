package state

import "github.com/sheaf-run/agent/sheaf"

// Node is a client as recorded in the log. A Node in a snapshot never changes.
type Node struct {
	sheaf.Node
	Number   uint32 `json:"number"` // replaces the ID in columns; from 1, never reused
	BootID   string `json:"boot"`
	Joined   bool   `json:"joined"` // its session is reconciled, so that it may get placements
	Modified uint64 `json:"modified"`
	LostMs   int64  `json:"lost,omitempty"` // cluster time at which it was declared lost; 0 while ready
	// NewBoot is set if the node's agent has restarted. Its assigned executions were delivered to an earlier start, if at all.
	NewBoot bool `json:"newBoot,omitempty"`
	// KeyDigest is the SHA-256 of the key with which a transient client has joined, in hexadecimal.
	KeyDigest string `json:"keyDigest,omitempty"`
	// Retired is set for a launched node whose pool was changed. It takes no further work.
	Retired bool `json:"retired,omitempty"`
	// Remote is the name of the region that this row represents, in the federation. It is empty for a client. A region gets partitions and
	// returns results like a node.
	Remote string `json:"remote,omitempty"`
}

// Placeable reports whether placements may name the node.
func (n *Node) Placeable() bool {
	return n.Status == sheaf.NodeReady && n.Eligible && n.Joined
}
