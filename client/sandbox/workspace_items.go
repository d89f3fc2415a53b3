package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPrefetchedItemBytes bounds what is fetched for a waiting partition. Its shard does not show the size of its items, so the limit
// of all prefetches does not cover them.
const maxPrefetchedItemBytes = 4 << 20

// treePaths converts paths in the working directory to paths in the workspace, sorted and without repetitions.
func treePaths(w *sheaf.Workspace, values ...string) (paths []string, err error) {
	for _, v := range values {
		if v == "" {
			continue
		}
		p := path.Join(w.Dir, v)
		if path.IsAbs(v) || !filepath.IsLocal(p) {
			return nil, sheaf.Invalid.Errorf("%q is outside the workspace", v).WithField("task.workspace").WithHint("use a relative path")
		}
		paths = append(paths, p)
	}
	slices.Sort(paths)
	return slices.Compact(paths), nil
}

// itemSet is what a partition gets of a workspace's input of items.
type itemSet struct {
	inputs []stage.Input // only that one
	shard  sheaf.Shard
	links  []sheaf.Entry // to directories of the shard
}

// findItems looks up paths in a workspace's input of items.
func findItems(ctx context.Context, w *sheaf.Workspace, inputs []stage.Input, paths []string) (*itemSet, error) {
	in := inputs[slices.IndexFunc(inputs, func(in stage.Input) bool { return in.Name == w.Items })]
	src, ok := in.Source.(source.Source)
	if !ok {
		return nil, sheaf.Unsupported.Errorf("input %q cannot provide items", in.Name)
	}
	set := &itemSet{inputs: []stage.Input{in}}
	atoms := make([]sheaf.Atom, len(paths))
	for i, p := range paths {
		e := sheaf.Entry{Kind: sheaf.EntryDir}
		if p != "." {
			var err error
			if e, err = src.Stat(ctx, p); err != nil {
				return nil, fmt.Errorf("find item %q: %w", p, err)
			}
		}
		atoms[i] = sheaf.Atom{Path: path.Join(in.Mount, p), Input: in.Name, Dir: e.Kind != sheaf.EntryFile}
		switch {
		case e.Kind == sheaf.EntryFile:
			atoms[i].Size, atoms[i].Identity = e.Size, e.Identity()
		case e.Kind == sheaf.EntryDirLink && e.Link != "":
			atoms[i].Path = path.Join(in.Mount, e.Link)
			set.links = append(set.links, e)
		case e.Kind != sheaf.EntryDir:
			return nil, sheaf.Invalid.Errorf("item %q is a %s", p, e.Kind).WithField("task.workspace").
				WithHint("name a file or a directory")
		}
	}
	set.shard.Data = []sheaf.Datum{{Atoms: atoms}}
	return set, nil
}

// stageItems stages paths of a workspace's input of items.
func stageItems(ctx context.Context, stager *stage.Stager, dir string, q Request, paths []string) (*stage.Tree, error) {
	set, err := findItems(ctx, q.Workspace, q.Inputs, paths)
	if err != nil {
		return nil, err
	}
	if stager.Stdin && set.shard.Data[0].Atoms[0].Dir {
		return nil, sheaf.Invalid.Errorf("%q is a directory", paths[0]).WithField("task.workspace.stdin").WithHint("name a file")
	}
	set.shard.Index = int(q.Partition)
	tree, err := stager.Stage(ctx, dir, set.shard, set.inputs)
	if err != nil {
		return nil, err
	}
	for _, e := range set.links {
		host := filepath.Join(tree.Mounts[0].Host, e.Path)
		target, err := filepath.Rel(path.Dir(e.Path), e.Link)
		if err == nil {
			err = errors.Join(os.MkdirAll(filepath.Dir(host), 0o755), os.Symlink(target, host))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) { // another item may contain it
			return nil, fmt.Errorf("stage item %q: %w", e.Path, err)
		}
	}
	return tree, nil
}

// PrefetchItems fetches the items of a waiting partition into the cache, if they are small. w is from [Task.Workspace], and may be nil.
func PrefetchItems(ctx context.Context, w *sheaf.Workspace, inputs []stage.Input) error {
	if w == nil || w.Items == "" {
		return nil
	}
	paths, err := treePaths(w, slices.Concat(w.Files, []string{w.Stdin})...)
	if err != nil {
		return err
	}
	set, err := findItems(ctx, w, inputs, paths)
	if err != nil || set.shard.Bytes() > maxPrefetchedItemBytes {
		return err
	}
	return stage.FetchAhead(ctx, set.shard, set.inputs)
}
