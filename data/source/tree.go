package source

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Tree combines the inputs of a job, each at its mount.
type Tree struct {
	// Stamp is [Scope.Stamp] for all walks, with absolute paths.
	Stamp func(path string) bool
	// Needs is [Scope.Needs] for all walks, with absolute paths.
	Needs func(path string) bool
	// Named, if set, returns [Scope.Named] for the directory of a mount.
	Named func(dir string) []string
	// TakesAnyway is [Scope.TakesAnyway] for all walks, with absolute paths.
	TakesAnyway func(link, target string) bool
	// SkipClosed is [Scope.SkipClosed] for all walks.
	SkipClosed bool
	// Prefix, if set, returns [Scope.Prefix] for the directory of a mount.
	Prefix func(dir string) string

	inputs  []sheaf.Input
	sources []Source
	order   []treeSegment
}

// treeSegment is a part of the ordered tree: a directory, or the content of a mount.
type treeSegment struct {
	path  string // absolute; "/" is the root
	input int    // the input of the mount or, for a directory, the only input below it; -1 for several
	mount bool
}

// OpenTree opens the sources of all inputs. Errors name the input.
func OpenTree(inputs []sheaf.Input, cfg Config) (*Tree, error) {
	t := &Tree{inputs: inputs}
	for _, in := range inputs {
		s, err := OpenInput(in, cfg)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("open input %q: %w", in.Name, err), t.Close())
		}
		t.sources = append(t.sources, s)
	}
	if err := t.sortMounts(); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return t, nil
}

// sortMounts sorts the mounts and their parent directories.
func (t *Tree) sortMounts() error {
	inputByDir := map[string]int{} // the input below each directory, -1 for several
	for i, in := range t.inputs {
		if !strings.HasPrefix(in.Mount, "/") {
			return sheaf.Invalid.Errorf("mount %q of input %q is not absolute", in.Mount, in.Name).WithField("mount").
				WithHint("begin it with /")
		}
		for j := range i {
			if sheaf.PathWithin(in.Mount, t.inputs[j].Mount) || sheaf.PathWithin(t.inputs[j].Mount, in.Mount) {
				return sheaf.Invalid.Errorf("the mounts of inputs %q and %q overlap", t.inputs[j].Name, in.Name).WithField("mount").
					WithHint("mount them in separate directories")
			}
		}
		for dir := in.Mount; ; dir = parent(dir) {
			if _, ok := inputByDir[dir]; ok {
				inputByDir[dir] = -1
			} else {
				inputByDir[dir] = i
			}
			if dir == "/" {
				break
			}
		}
		t.order = append(t.order, treeSegment{path: in.Mount, input: i, mount: true})
	}
	for path, input := range inputByDir {
		if path != "/" {
			t.order = append(t.order, treeSegment{path: path, input: input})
		}
	}
	slices.SortFunc(t.order, func(a, b treeSegment) int { return strings.Compare(a.key(), b.key()) })
	return nil
}

// key returns the sort key: a directory sorts at its path, and a mount's content where its first entry could be.
func (s treeSegment) key() string {
	if s.mount && s.path != "/" {
		return s.path + "/"
	}
	return s.path
}

// parent returns the parent directory of an absolute clean path other than "/".
func parent(path string) string { return path[:max(1, strings.LastIndexByte(path, '/'))] }

// Walk passes the entries of the whole tree to yield, in bytewise order of their absolute paths, as [Source] does. It
// lists mounts and their parents as directories. descend gets absolute paths and may be nil.
func (t *Tree) Walk(ctx context.Context, descend func(dir string) bool, yield func([]sheaf.Entry) error) error {
	for _, s := range t.order {
		err := ctx.Err()
		switch {
		case err != nil:
		case !s.mount:
			err = yield([]sheaf.Entry{{Path: s.path, Input: int32(s.input), Kind: sheaf.EntryDir}})
		case descend == nil || descend(s.path):
			scope := Scope{Descend: t.relativeFilter(s.input, descend), Stamp: t.relativeFilter(s.input, t.Stamp),
				Needs: t.relativeFilter(s.input, t.Needs), SkipClosed: t.SkipClosed}
			if mount := t.inputs[s.input].Mount; t.TakesAnyway != nil {
				scope.TakesAnyway = func(link, target string) bool {
					return t.TakesAnyway(path.Join(mount, link), path.Join(mount, target))
				}
			}
			if t.Named != nil {
				scope.Named = func() []string { return t.Named(s.path) }
			}
			if t.Prefix != nil {
				scope.Prefix = t.Prefix(t.inputs[s.input].Mount)
			}
			err = t.list(ctx, s.input, scope, yield)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// list lists a source under its mount.
func (t *Tree) list(ctx context.Context, input int, scope Scope, yield func([]sheaf.Entry) error) error {
	prefix := strings.TrimSuffix(t.inputs[input].Mount, "/") + "/"
	var yieldErr error
	var paths []byte
	err := t.sources[input].List(ctx, scope, func(entries []sheaf.Entry) error {
		paths = paths[:0]
		for i := range entries {
			paths = append(append(paths, prefix...), entries[i].Path...)
		}
		shared, from := string(paths), 0
		for i := range entries {
			end := from + len(prefix) + len(entries[i].Path)
			entries[i].Path, entries[i].Input = shared[from:end], int32(input)
			from = end
		}
		yieldErr = yield(entries)
		return yieldErr
	})
	if err != nil && (yieldErr == nil || !errors.Is(err, yieldErr)) {
		return fmt.Errorf("list input %q: %w", t.inputs[input].Name, err)
	}
	return err
}

// relativeFilter converts descend to take paths relative to the source.
func (t *Tree) relativeFilter(input int, descend func(string) bool) func(string) bool {
	if descend == nil {
		return nil
	}
	prefix := strings.TrimSuffix(t.inputs[input].Mount, "/") + "/"
	return func(dir string) bool { return descend(prefix + dir) }
}

// Open opens the file at an absolute path of the tree, like [Source.Open].
func (t *Tree) Open(ctx context.Context, path, identity string) (File, error) {
	for i, in := range t.inputs {
		if sheaf.PathWithin(path, in.Mount) {
			f, err := t.sources[i].Open(ctx, strings.TrimPrefix(path[len(in.Mount):], "/"), identity)
			if err != nil {
				return nil, fmt.Errorf("input %q: %w", in.Name, err)
			}
			return f, nil
		}
	}
	return nil, sheaf.NotFound.Errorf("%q is not in the mount of any input", path)
}

// Close closes all sources.
func (t *Tree) Close() error {
	var errs []error
	for _, s := range t.sources {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}
