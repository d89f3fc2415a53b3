package sandbox

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/internal/wait"
)

// Without mounts, a directory can be in only one working directory. So each shell borrows a tree of hard links to the broadcast inputs.

// linkedTree has a directory for each broadcast input, named by its index, while it is idle.
type linkedTree struct {
	dir   string
	watch *stage.Watch
}

// treePool has the trees of one staging.
type treePool struct {
	turn      sync.Mutex // held by the execution that gets the next tree, and for buildTime
	buildTime time.Duration
	returned  chan struct{}

	mu   sync.Mutex
	idle []*linkedTree
}

// take returns an idle tree. It builds one only after it has waited as long as that takes, or short tasks would each build their own.
func (p *treePool) take(ctx context.Context, build func() (*linkedTree, error)) (tree *linkedTree, isNew bool, err error) {
	p.turn.Lock()
	defer p.turn.Unlock()
	for timeout := time.After(p.buildTime); ; {
		if tree := p.pop(); tree != nil {
			return tree, false, nil
		}
		select {
		case <-p.returned:
		case <-ctx.Done():
			return nil, false, ctx.Err()
		case <-timeout:
			start := time.Now()
			tree, err = build()
			p.buildTime = time.Since(start)
			return tree, true, err
		}
	}
}

func (p *treePool) pop() (tree *linkedTree) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.idle); n > 0 {
		tree, p.idle = p.idle[n-1], p.idle[:n-1]
	}
	return tree
}

func (p *treePool) put(tree *linkedTree) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, tree)
	wait.Notify(p.returned)
}

func (p *treePool) close() {
	for tree := p.pop(); tree != nil; tree = p.pop() {
		tree.watch.Close()
	}
}

// borrow puts the broadcast inputs into the working directory.
func (s *Space) borrow(ctx context.Context, inputs []move) error {
	if len(inputs) == 0 {
		return nil
	}
	var mounts []stage.Mount
	for _, m := range inputs {
		mounts = append(mounts, stage.Mount{Host: m.fixed, Target: m.target})
	}
	tree, isNew, err := s.shared.trees.take(ctx, func() (t *linkedTree, err error) {
		t = new(linkedTree)
		t.dir, err = os.MkdirTemp(s.shared.home(), "tree-")
		for i := 0; i < len(inputs) && err == nil; i++ {
			err = linkProtected(inputs[i].own, inputs[i].fixed)
		}
		if err == nil {
			t.watch, err = s.shared.watch.WatchLinks(mounts)
		}
		return t, err
	})
	if err != nil {
		return err
	}
	s.borrowedTree, s.borrowed = tree, inputs
	for i := 0; i < len(inputs) && err == nil && !isNew; i++ {
		err = moveProtected(filepath.Join(tree.dir, strconv.Itoa(i)), inputs[i].fixed)
	}
	tree.watch.Move(mounts)
	return err
}

// giveBack ends [Space.borrow]. A tree that the task has changed is not used again, and fails the attempt.
func (s *Space) giveBack() {
	tree := s.borrowedTree
	if tree == nil {
		return
	}
	s.borrowedTree, s.borrowErr = nil, tree.watch.Check()
	err := s.borrowErr
	for i := 0; i < len(s.borrowed) && err == nil; i++ {
		err = moveProtected(s.borrowed[i].fixed, filepath.Join(tree.dir, strconv.Itoa(i)))
	}
	if err != nil {
		tree.watch.Close()
		return
	}
	s.shared.trees.put(tree)
}

// moveProtected renames a read-only directory, which only root could do directly.
func moveProtected(from, to string) error {
	return errors.Join(os.Chmod(from, 0o755), os.Rename(from, to), os.Chmod(to, 0o555))
}

func linkProtected(from, to string) error {
	if err := linkTree(from, to); err != nil {
		return err
	}
	return stage.ProtectDirs(to)
}

// linkTree creates a tree of hard links, or of copies if the file system has none.
func linkTree(from, to string) error {
	return filepath.WalkDir(from, func(name string, e fs.DirEntry, err error) error {
		switch target := filepath.Join(to, name[len(from):]); {
		case err != nil:
			return err
		case e.IsDir():
			return os.Mkdir(target, 0o755)
		case os.Link(name, target) == nil:
			return nil
		default:
			return drivers.CopyFile(name, target)
		}
	})
}
