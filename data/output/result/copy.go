package result

import (
	"context"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/copytree"
)

// Copy writes the result that the directory from has to dir, and commits it as [Write] does.
func Copy(ctx context.Context, dir, from string) (sum Summary, err error) {
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return sum, wrapNoSpace(dir, err)
	}
	unlock, err := lock(ctx, dir)
	if err != nil {
		return sum, err
	}
	defer unlock()
	root, err := os.OpenRoot(dir)
	if err != nil {
		return sum, err
	}
	defer func() { _ = root.Close() }()
	dest := newDestination(root, &sum, nil)
	for _, step := range []func() error{
		func() error { return dest.commit(ctx) }, // of an interrupted writer
		func() error { return root.RemoveAll(stagingDir) },
		func() error { return copytree.Copy(from, filepath.Join(dir, stagingDir)) },
		func() error { return dest.fsys.Rename(stagingDir+"/"+listName, readyList) },
		func() error { return dest.commit(ctx) },
	} {
		if err := step(); err != nil {
			return sum, wrapNoSpace(dir, err)
		}
	}
	return sum, nil
}
