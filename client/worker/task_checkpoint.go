package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// The checkpoints in this file are those of tasks. The client's own is in package checkpoint.

const (
	// restoreAttempts and restoreDelay bound the wait for a checkpoint that cannot be read at present: long enough for a new leader, or for
	// its node to come back or be declared lost.
	restoreAttempts = 60
	restoreDelay    = time.Second
)

// checkpointOrigin describes the checkpoint with which an execution starts.
type checkpointOrigin struct {
	attempt uint32 // that saved it; 0 if it starts without one
	lost    string // why it starts without one, although one was saved
}

// restoreCheckpoint creates the checkpoint directory of an attempt, with the partition's latest checkpoint in it.
func (w *Worker) restoreCheckpoint(ctx context.Context, req sandbox.Request, space *sandbox.Space) (checkpointOrigin, error) {
	space.MountCheckpoint()
	if req.Attempt == 1 {
		return checkpointOrigin{}, space.ResetCheckpoint()
	}
	var unreadable uint32 // the checkpoint that could not be read; a newer one may have replaced it meanwhile
	var err error
	for range restoreAttempts {
		if err := space.ResetCheckpoint(); err != nil {
			return checkpointOrigin{}, err
		}
		found, findErr := w.findCheckpoint(ctx, req)
		switch {
		case findErr != nil:
			err = findErr
		case found.Attempt == 0:
			return checkpointOrigin{}, nil
		case found.Holder == "":
			return checkpointOrigin{lost: fmt.Sprintf("the checkpoint of attempt %d is on a node that is down", found.Attempt)}, nil
		case found.Attempt == unreadable:
			return checkpointOrigin{lost: fmt.Sprintf("the checkpoint of attempt %d cannot be read: %s",
				found.Attempt, status.Convert(err).Message())}, nil
		default:
			err = w.copyCheckpoint(ctx, req, found, space.CheckpointDir())
			if err == nil || isNoSpace(err) {
				return checkpointOrigin{attempt: found.Attempt}, err
			}
			if class, code := sheaf.ClassOf(err), status.Code(err); class == sheaf.Invalid || class == sheaf.NotFound ||
				code == codes.NotFound || code == codes.DataLoss {
				unreadable = found.Attempt
				continue
			}
		}
		if wait.Sleep(ctx, restoreDelay) != nil {
			break
		}
	}
	return checkpointOrigin{}, fmt.Errorf("its checkpoint cannot be read: %w", err)
}

func (w *Worker) findCheckpoint(ctx context.Context, req sandbox.Request) (*wire.FindCheckpointResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	leader, _, err := w.session.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return leader.FindCheckpoint(ctx,
		&wire.FindCheckpointRequest{Run: string(req.Run), Node: string(w.cfg.Node.NodeID), Partition: req.Partition, Attempt: req.Attempt})
}

func (w *Worker) copyCheckpoint(ctx context.Context, req sandbox.Request, found *wire.FindCheckpointResponse, dir string) error {
	c := &transfer.Checkpoint{Run: req.Run, Key: storeKey(req.Partition, found.Attempt), Store: req.Store}
	copy(c.Digest[:], found.Digest)
	if holder := sheaf.NodeID(found.Holder); holder != w.cfg.Node.NodeID {
		peer, done, err := w.cfg.Peer(holder)
		if err != nil {
			return err
		}
		defer done()
		c.Store, c.Peer = nil, peer
	}
	return c.Restore(datatoken.NewContext(ctx, found.Token), dir)
}

// savesCheckpoint reports whether x, which has ended, leaves a checkpoint. The task of a lost execution may still be writing.
func savesCheckpoint(x *execution.Execution) bool {
	return x.Run.Checkpoint && !x.Started.IsZero() &&
		(x.Result.Stopped() || x.Result.Outcome == sheaf.OutcomeFailed && !x.Result.Ignored && x.Stop != execution.StopKilled)
}

// saveCheckpoint moves the checkpoint of an ended task into the store, and returns its manifest. An empty one is saved only if it replaces
// another, which the task has deleted.
func saveCheckpoint(ctx context.Context, st *store.Run, k store.Key, t *task, limit int64) (manifest []byte, digest [32]byte, err error) {
	dir := t.space.CheckpointDir()
	if err := t.space.Verify(); err != nil {
		return nil, digest, err
	}
	if err := transfer.PrepareCheckpoint(ctx, dir); err != nil {
		return nil, digest, err
	}
	m, err := output.Collect(ctx, []output.Dir{{Name: store.CheckpointOutput, Host: dir, Target: sheaf.CheckpointMount}},
		output.Limits{Bytes: limit})
	if err != nil || len(m.Files) == 0 && t.restored.attempt == 0 {
		return nil, digest, err
	}
	if err := st.KeepCheckpoint(k, dir); err != nil {
		return nil, digest, errors.Join(err, st.DeleteFiles(k))
	}
	manifest = m.Encode()
	return manifest, output.Digest(manifest), nil
}

// discard deletes checkpoints that are no longer needed.
func (w *Worker) discard(e *wire.Executions) {
	var keys []store.Key
	for i := range min(len(e.First), len(e.Attempt)) {
		keys = append(keys, storeKey(e.First[i], e.Attempt[i]))
	}
	w.deletions.add(func() { w.deleteFiles(sheaf.RunID(e.Run), keys) })
}

// evict returns the queued executions of a run, and stops the others in order.
func (w *Worker) evict(id sheaf.RunID) {
	r := w.core.Run(id)
	if r == nil {
		return
	}
	if dropped := w.core.Retract(id, r.Generation, sheaf.MaxPartitions); len(dropped.First) > 0 {
		w.send(&wire.FromClient{Body: &wire.FromClient_TakenBack{TakenBack: &wire.TakenBack{Dropped: dropped}}})
	}
	w.core.EvictRun(r, w.now)
}
