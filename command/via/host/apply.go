package host

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/command/via/mirror"
)

// writers is how many small files are written concurrently. Each waits for several calls of the file system, which may be remote.
const writers = 4

// applier executes actions, and records each afterwards.
type applier struct {
	tree *mirror.Tree

	mu     sync.Mutex
	log    *mirror.Log
	result Applied
}

// apply executes the actions of a stream until an empty one.
func (s server) apply(stream *mirror.Stream) (Applied, error) {
	a := &applier{tree: mirror.NewTree(s.dir, nil), log: s.log()}
	writing, ctx := errgroup.WithContext(context.Background())
	writing.SetLimit(writers)
	var err error
	for err == nil && ctx.Err() == nil {
		var action mirror.Action
		if err = stream.Decode(&action); err != nil || action.Op == 0 {
			break
		}
		err = a.execute(action, stream, writing)
	}
	err = cmp.Or(writing.Wait(), err, a.log.Flush()) // an error of the log ends nothing: removals may make room for it
	return a.result, err
}

func (a *applier) execute(action mirror.Action, stream *mirror.Stream, writing *errgroup.Group) (err error) {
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
			writing.Go(func() error {
				sent, err := receipt()
				return a.record(action, mirror.Record{Here: sent.Source, There: sent.Written, Digest: sent.Digest,
					Fetched: action.Fetched && sent.Source == action.Here}, err)
			})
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
