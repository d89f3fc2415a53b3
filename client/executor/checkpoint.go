package executor

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// restoreAttempts and restoreDelay bound the wait for a checkpoint that cannot be read at present: long enough for a new leader, or for
	// its node to come back or be declared lost.
	restoreAttempts = 60
	restoreDelay    = time.Second
	// findCheckpointTimeout limits one request to the leader.
	findCheckpointTimeout = 30 * time.Second
)

// checkpointOrigin describes the checkpoint with which an execution starts.
type checkpointOrigin struct {
	attempt uint32 // that saved it; 0 if it starts without one
	lost    string // why it starts without one, although one was saved
}

// checkpointRestorer fetches the latest checkpoint of a partition for a new attempt. It runs off the loop.
type checkpointRestorer struct {
	link *uplink.Link
	peer func(sheaf.NodeID) (wire.NodesClient, func(), error)
	req  sandbox.Request
}

// restore creates the checkpoint directory of the attempt, with the checkpoint in it.
func (r checkpointRestorer) restore(ctx context.Context, space *sandbox.Space) (checkpointOrigin, error) {
	space.MountCheckpoint()
	if r.req.Attempt == 1 {
		return checkpointOrigin{}, space.ResetCheckpoint()
	}
	var unreadable uint32 // the checkpoint that could not be read; a newer one may have replaced it meanwhile
	var err error
	for range restoreAttempts {
		if err := space.ResetCheckpoint(); err != nil {
			return checkpointOrigin{}, err
		}
		found, findErr := r.find(ctx)
		switch {
		case findErr != nil:
			err = findErr
		case found.Attempt == 0:
			return checkpointOrigin{}, nil
		case found.Holder == "":
			return checkpointOrigin{lost: fmt.Sprintf("the checkpoint of attempt %d is on a node that is down", found.Attempt)}, nil
		case found.Attempt == unreadable:
			reason := fmt.Sprintf("the checkpoint of attempt %d cannot be read: %s", found.Attempt, status.Convert(err).Message())
			return checkpointOrigin{lost: reason}, nil
		default:
			err = r.copy(ctx, found, space.CheckpointDir())
			if err == nil || uplink.IsNoSpace(err) {
				return checkpointOrigin{attempt: found.Attempt}, err
			}
			if isMissingOrCorrupt(err) {
				unreadable = found.Attempt
				continue
			}
		}
		if wait.Sleep(ctx, restoreDelay) != nil {
			break
		}
	}
	return checkpointOrigin{}, results.Unreachable(fmt.Errorf("its checkpoint cannot be read: %w", err))
}

// isMissingOrCorrupt reports whether retrying a read, from the local store or from another node, is pointless.
func isMissingOrCorrupt(err error) bool {
	class, code := sheaf.ClassOf(err), status.Code(err)
	return class == sheaf.Invalid || class == sheaf.NotFound || code == codes.NotFound || code == codes.DataLoss
}

func (r checkpointRestorer) find(ctx context.Context) (*wire.FindCheckpointResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, findCheckpointTimeout)
	defer cancel()
	leader, _, err := r.link.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return leader.FindCheckpoint(ctx, &wire.FindCheckpointRequest{
		Run: string(r.req.Run), Node: string(r.link.Node()), Partition: r.req.Partition, Attempt: r.req.Attempt,
	})
}

func (r checkpointRestorer) copy(ctx context.Context, found *wire.FindCheckpointResponse, dir string) error {
	c := &transfer.Checkpoint{Run: r.req.Run, Key: storeKey(r.req.Partition, found.Attempt), Store: r.req.Store}
	copy(c.Digest[:], found.Digest)
	if node := sheaf.NodeID(found.Holder); node != r.link.Node() {
		peer, done, err := r.peer(node)
		if err != nil {
			return err
		}
		defer done()
		c.Store, c.Peer = nil, peer
	}
	return c.Restore(datatoken.NewContext(ctx, found.Token), dir)
}

// savesCheckpoint reports whether x, which has ended, leaves a checkpoint. A lost execution leaves none, because its task may still be
// writing.
func savesCheckpoint(x *execution.Execution) bool {
	if !x.Run.Checkpoint || x.Started.IsZero() {
		return false
	}
	failed := x.Result.Outcome == sheaf.OutcomeFailed && !x.Result.Ignored && x.Stop != execution.StopKilled
	return failed || x.Result.Stopped()
}

// saveCheckpoint moves the checkpoint of an ended task into the store, and returns its manifest. An empty one is saved only if it replaces
// another, which the task has deleted.
func saveCheckpoint(ctx context.Context, c *collection) (manifest []byte, digest [sha256.Size]byte, err error) {
	dir := c.space.CheckpointDir()
	if err := c.space.Verify(); err != nil {
		return nil, digest, err
	}
	if err := transfer.PrepareCheckpoint(ctx, dir); err != nil {
		return nil, digest, err
	}
	dirs := []output.Dir{{Name: store.CheckpointOutput, Host: dir, Target: sheaf.CheckpointMount}}
	m, err := output.Collect(ctx, dirs, output.Limits{Bytes: c.limit})
	if err != nil {
		return nil, digest, err
	}
	if len(m.Files) == 0 && !c.hadCheckpoint {
		return nil, digest, nil
	}
	if err := c.store.KeepCheckpoint(c.key, dir); err != nil {
		return nil, digest, errors.Join(err, c.store.DeleteFiles(c.key))
	}
	manifest = m.Encode()
	return manifest, output.Digest(manifest), nil
}
