package host

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/sheaf-run/agent/command/via/mirror"
)

const (
	// writers is how many small files are written concurrently. Each waits for several calls of the file system, which may be remote.
	writers = 4
	// queuedWrites is how many small files may wait in memory, so that a writer seldom waits for the next one.
	queuedWrites = 32
)

// applier executes actions, and records each afterwards.
type applier struct {
	tree   *mirror.Tree
	writes chan func() error

	mu     sync.Mutex
	log    *mirror.Log
	result Applied
}

// apply executes the actions of a stream until an empty one.
func (s server) apply(stream *mirror.Stream) (Applied, error) {
	a := &applier{tree: mirror.NewTree(s.dir, nil), writes: make(chan func() error, queuedWrites), log: s.log()}
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	var writing sync.WaitGroup
	for range writers {
		writing.Go(func() {
			for write := range a.writes {
				if err := write(); err != nil {
					fail(err)
				}
			}
		})
	}
	var err error
	for err == nil && ctx.Err() == nil {
		var action mirror.Action
		if err = stream.Decode(&action); err != nil || action.Op == 0 {
			break
		}
		err = a.execute(action, stream)
	}
	close(a.writes)
	writing.Wait()
	err = cmp.Or(context.Cause(ctx), err, a.log.Flush()) // an error of the log ends nothing: removals may make room for it
	return a.result, err
}

func (a *applier) execute(action mirror.Action, stream *mirror.Stream) (err error) {
	r := action.Record
	switch {
	case action.Op == mirror.Discard:
		a.tree.Discard(action.Path)
		return nil
	case action.Op == mirror.RemoveThere:
		r.There, err = a.tree.Remove(action.Path, action.There)
	case action.Op == mirror.Send && action.Here.Kind != mirror.File:
		r.There, err = a.tree.Create(action.Path, action.Here, action.There)
	case action.Op == mirror.Send:
		receipt, err := a.tree.Receive(stream, action.Path, action.There)
		if err == nil {
			a.writes <- func() error {
				sent, err := receipt()
				if err == nil {
					err = a.tree.Commit(action.Path, &sent, action.There)
				}
				return a.record(action, mirror.Record{Here: sent.Source, There: sent.Written, Digest: sent.Digest,
					Fetched: action.Fetched && sent.Source == action.Here}, err)
			}
		}
		return err
	}
	return a.record(action, r, err)
}

// record stores the outcome of an action. It returns the errors that end the sequence.
func (a *applier) record(action mirror.Action, r mirror.Record, err error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch failure, isPath := errors.AsType[*mirror.PathError](err); {
	case isPath:
		a.result.Failures = append(a.result.Failures, *failure)
		return nil
	case errors.Is(err, mirror.ErrVanished):
		return nil
	case err != nil:
		return err
	case action.Op == mirror.RemoveThere && action.Replaces() && r.There.Kind == mirror.Absent:
		a.result.Removed++
	}
	a.log.Set(action.Path, r)
	return nil
}
