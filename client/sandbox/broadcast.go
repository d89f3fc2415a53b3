package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// broadcastPrefix begins the name of a directory with the broadcast inputs of a run.
	broadcastPrefix = "broadcast-"
	// restageFactor spaces the stagings of broadcast inputs that changed since the split, in multiples of the time that one takes.
	// Otherwise every attempt of every partition would copy them only to fail.
	restageFactor = 20
)

// broadcasts has the broadcast inputs of a run on this node.
type broadcasts struct {
	lock    chan struct{} // held while staging, so that waiting for it can be cancelled
	current *sharedTree   // nil before the first staging
	dropped bool
	err     error // of the last staging; valid until retryAt
	retryAt time.Time
}

// sharedTree is a staging of a run's broadcast inputs. After a change it is replaced, and is removed once its last execution has ended.
type sharedTree struct {
	dir       string
	copiesDir string // see dirForCopies
	mounts    []stage.Mount
	watch     *stage.Watch
	tree      *stage.Tree
	users     atomic.Int64 // its spaces, and its run while it is current

	workspaces workspacePool // unused if the task has none
	trees      treePool
}

// home returns the directory with the staged files.
func (t *sharedTree) home() string { return cmp.Or(t.copiesDir, t.dir) }

// isStale reports whether a task or somebody else has changed the files.
func (t *sharedTree) isStale() bool {
	return t.workspaces.spoiled.Load() || t.check() != nil || t.tree.LostStoredFile(true)
}

func (t *sharedTree) check() error { return cmp.Or(t.watch.Check(), t.tree.VerifyBound()) }

// suits reports whether the tree serves a request. After one that needs copies, all get those.
func (t *sharedTree) suits(q Request) bool {
	return q.BindFrom > 0 || !slices.ContainsFunc(t.mounts, func(m stage.Mount) bool { return len(m.Files) > 0 })
}

func (t *sharedTree) release() error {
	if t == nil || t.users.Add(-1) > 0 {
		return nil
	}
	t.watch.Close()
	t.tree.Close()
	t.trees.close()
	return errors.Join(t.workspaces.close(), rmtree.Tree(t.dir), removeCopies(t.copiesDir))
}

// addBroadcasts gives a space the run's broadcast inputs, and returns the other inputs.
func (r *Root) addBroadcasts(ctx context.Context, s *Space, q Request) (own []stage.Input, err error) {
	var shared []stage.Input
	for _, in := range q.Inputs {
		if slices.ContainsFunc(q.Broadcasts.Data, func(d sheaf.Datum) bool { return d.Atoms[0].Input == in.Name }) {
			shared = append(shared, in)
		} else {
			own = append(own, in)
		}
	}
	r.mu.Lock()
	b := r.broadcasts[q.Run]
	if b == nil {
		b = &broadcasts{lock: make(chan struct{}, 1)}
		r.broadcasts[q.Run] = b
	}
	r.mu.Unlock()
	s.shared, err = b.acquire(ctx, q, func() (*sharedTree, error) { return r.stageShared(ctx, filepath.Dir(s.dir), q, shared) })
	return own, err
}

// acquire returns the current tree, and stages one if there is none or it has changed.
func (b *broadcasts) acquire(ctx context.Context, q Request, create func() (*sharedTree, error)) (*sharedTree, error) {
	select {
	case b.lock <- struct{}{}:
		defer func() { <-b.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if b.dropped {
		return nil, context.Canceled
	}
	if b.current != nil && (b.current.isStale() || !b.current.suits(q)) {
		stale := b.current
		b.current = nil
		if err := stale.release(); err != nil {
			return nil, err
		}
	}
	if b.current == nil {
		start := time.Now()
		if start.Before(b.retryAt) {
			return nil, b.err
		}
		b.current, b.err = create()
		if b.err != nil {
			if sheaf.ClassOf(b.err) == sheaf.Conflict {
				b.retryAt = start.Add(restageFactor * time.Since(start))
			}
			return nil, b.err
		}
	}
	b.current.users.Add(1)
	return b.current, nil
}

// stageShared stages broadcast inputs in a new directory of the run.
func (r *Root) stageShared(ctx context.Context, runDir string, q Request, inputs []stage.Input) (*sharedTree, error) {
	dir, err := os.MkdirTemp(runDir, broadcastPrefix)
	if err != nil {
		return nil, fmt.Errorf("create the directory of broadcast inputs: %w", err)
	}
	t := &sharedTree{dir: dir, copiesDir: r.dirForCopies(q, inputs), trees: treePool{returned: make(chan struct{}, 1)}}
	t.users.Store(1)
	if err := t.stage(ctx, q, inputs); err != nil {
		t.tree.Close()
		return nil, errors.Join(err, rmtree.Tree(dir), removeCopies(t.copiesDir))
	}
	return t, nil
}

func (t *sharedTree) stage(ctx context.Context, q Request, inputs []stage.Input) error {
	if err := os.Chmod(t.dir, 0o755); err != nil {
		return err
	}
	var err error
	if q.Workspace != nil {
		if q.Broadcasts, inputs, err = t.stageWorkspace(ctx, q, inputs); err != nil {
			return err
		}
	}
	stager := &stage.Stager{Links: q.Stager.Links, NoHardLinks: t.copiesDir != "", Unprivileged: q.Stager.Unprivileged,
		BindFrom: q.BindFrom, SparesChangeTimes: q.Stager.SparesChangeTimes}
	tree, err := stager.Stage(ctx, t.home(), q.Broadcasts, inputs)
	if err != nil {
		return err
	}
	for _, m := range tree.Mounts {
		if !q.Stager.Links {
			if err := stage.ProtectDirs(m.Host); err != nil {
				return err
			}
		}
	}
	t.tree, t.mounts = tree, tree.Mounts
	if t.watch, err = stage.NewWatch(t.mounts, !q.Stager.Links); err != nil {
		return err
	}
	if err := tree.Verify(); err != nil { // the originals may have changed before the watch began
		t.watch.Close()
		return err
	}
	return nil
}

// dropBroadcasts removes the broadcast inputs of a run once no execution uses them.
func (r *Root) dropBroadcasts(run sheaf.RunID) (err error) {
	r.mu.Lock()
	b, inherited := r.broadcasts[run], r.inherited[run]
	delete(r.broadcasts, run)
	delete(r.inherited, run)
	r.mu.Unlock()
	for _, dir := range inherited {
		err = errors.Join(err, rmtree.Tree(dir))
	}
	if b == nil {
		return err
	}
	b.lock <- struct{}{}
	defer func() { <-b.lock }()
	b.dropped = true
	return errors.Join(err, b.current.release())
}
