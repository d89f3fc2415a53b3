package rpc

import (
	"context"
	"hash/maphash"
	"sync"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// authorizeNode rejects a caller that acts for another node: a certificate is valid only for the node that it names. Without TLS it cannot
// check this.
func authorizeNode(ctx context.Context, snap *state.Snapshot, id sheaf.NodeID) error {
	caller, secured := wire.PeerIdentity(ctx)
	if !secured {
		return nil
	}
	n := snap.Node(id)
	if n == nil {
		return sheaf.Denied.Errorf("%s acts for node %s, which is not registered", caller, id).WithField("node")
	}
	if (n.Transient != nil) != (caller.Role == pki.Transient) {
		return sheaf.Denied.Errorf("%s may not act for node %s, which has another role", caller, id).WithField("node")
	}
	return checkNodeName(caller, n.Name, id)
}

// authorizeRun rejects a client that has no executions of the run: it must not learn about the run, not even whether it exists.
func authorizeRun(ctx context.Context, snap *state.Snapshot, r *state.Run) error {
	caller, secured := wire.PeerIdentity(ctx)
	if !secured || caller.Role == pki.Server {
		return nil
	}
	if r != nil {
		for _, n := range snap.NodesNamed(caller.Name) {
			if snap.AssignedOn(r, n.Number) > 0 {
				return nil
			}
		}
	}
	return sheaf.Denied.Errorf("%s has no execution of this run", caller).WithField("run")
}

// authorizeReader rejects a client that acts for another node, or for none.
func authorizeReader(ctx context.Context, snap *state.Snapshot, id sheaf.NodeID) error {
	if caller, secured := wire.PeerIdentity(ctx); !secured || caller.Role == pki.Server {
		return nil
	}
	return authorizeNode(ctx, snap, id)
}

// authorizeMerger rejects a client unless it runs the merge or the reduce of the run: the list of outputs comes with a token to read them
// all.
func authorizeMerger(ctx context.Context, reader *state.Node, r *state.Run, merge, reduce uint32) error {
	caller, secured := wire.PeerIdentity(ctx)
	if !secured || caller.Role == pki.Server || merge != 0 && r.Merge.Node == reader.Number ||
		reduce != 0 && r.Reduce.Node == reader.Number {
		return nil
	}
	return sheaf.Denied.Errorf("%s does not merge run %s", caller, r.ID).WithField("run")
}

func checkNodeName(caller pki.Identity, name string, id sheaf.NodeID) error {
	if caller.Name == name {
		return nil
	}
	return sheaf.Denied.Errorf("%s may not act for node %s, whose name is %q", caller, id, name).WithField("node").
		WithHint("give the agent a certificate with its own name")
}

// authorizeRegistration rejects a registration under a different name than the certificate's, and one with an ID that belongs to a node of
// another name: the new owner of an ID could report the old one's results. See RATIONALE.md, "A node's ID belongs to a name".
func authorizeRegistration(ctx context.Context, snap *state.Snapshot, n *sheaf.Node) error {
	caller, secured := wire.PeerIdentity(ctx)
	if !secured {
		return nil
	}
	if err := checkNodeName(caller, n.Name, n.ID); err != nil {
		return err
	}
	if old := snap.Node(n.ID); old != nil && old.Name != n.Name {
		return sheaf.Denied.Errorf("node %s is called %q, and %s may not take it over as %q", n.ID, old.Name, caller, n.Name).
			WithField("name").WithHint("a node cannot change its name; use an empty data directory for a new name")
	}
	return nil
}

// nodeLocks serializes the registrations of an ID, so that no other one comes between authorizeRegistration and the log entry.
// Different IDs may share a lock, which only makes them wait.
type nodeLocks struct {
	seed    maphash.Seed
	stripes [64]sync.Mutex
}

func newNodeLocks() *nodeLocks { return &nodeLocks{seed: maphash.MakeSeed()} }

// lock locks the ID and returns the function that unlocks it.
func (r *nodeLocks) lock(id sheaf.NodeID) func() {
	l := &r.stripes[maphash.String(r.seed, string(id))%uint64(len(r.stripes))]
	l.Lock()
	return l.Unlock
}
