package source

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Index is a listing in memory, for sources that learn all entries at once. It is immutable, and its methods may be
// called concurrently.
type Index struct {
	entries []sheaf.Entry // in order, with all parent directories
}

// NewIndex sorts entries, of which it takes ownership, and adds their parent directories. Directories may be given,
// even repeatedly. It fails with class Invalid and the path if a path is not clean, is repeated, or is a file with
// entries below it.
func NewIndex(entries []sheaf.Entry) (*Index, error) {
	kinds := make(map[string]sheaf.EntryKind, len(entries))
	all := entries[:0]
	for _, e := range entries {
		if err := CheckPath(e.Path); err != nil {
			return nil, err
		}
		previousKind, duplicate := kinds[e.Path]
		if duplicate && (previousKind != sheaf.EntryDir || e.Kind != sheaf.EntryDir) {
			return nil, sheaf.Invalid.New(strconv.Quote(e.Path) + " is in the source twice").WithField("source").
				WithHint("give each file a path of its own")
		}
		if !duplicate {
			kinds[e.Path] = e.Kind
			all = append(all, e)
		}
	}
	for _, e := range all {
		for dir := e.Path; strings.Contains(dir, "/"); {
			dir = dir[:strings.LastIndexByte(dir, '/')]
			kind, known := kinds[dir]
			if known && kind != sheaf.EntryDir {
				return nil, sheaf.Invalid.Errorf("%s is a %s in the source, but it contains %s",
					strconv.Quote(dir), kind, strconv.Quote(e.Path)).
					WithField("source").WithHint("rename one of the two")
			}
			if known {
				break // its parents are listed too, or will be
			}
			kinds[dir] = sheaf.EntryDir
			all = append(all, sheaf.Entry{Path: dir, Kind: sheaf.EntryDir})
		}
	}
	slices.SortFunc(all, func(a, b sheaf.Entry) int { return strings.Compare(a.Path, b.Path) })
	return &Index{entries: all}, nil
}

// Stat returns the entry at a path, or an error of class NotFound or Invalid.
func (x *Index) Stat(path string) (sheaf.Entry, error) {
	if err := CheckPath(path); err != nil {
		return sheaf.Entry{}, err
	}
	if i, ok := x.find(path); ok {
		return x.entries[i], nil
	}
	return sheaf.Entry{}, notFoundError(path)
}

func (x *Index) find(path string) (int, bool) {
	return slices.BinarySearchFunc(x.entries, path, func(e sheaf.Entry, path string) int { return strings.Compare(e.Path, path) })
}

// List implements [Source].
func (x *Index) List(ctx context.Context, scope Scope, yield func([]sheaf.Entry) error) error {
	from, prefix := 0, ""
	if scope.Below != "" {
		e, err := x.Stat(scope.Below)
		if err != nil {
			return err
		}
		if e.Kind != sheaf.EntryDir {
			return notFoundError(scope.Below + "/")
		}
		prefix = scope.Below + "/"
		from, _ = x.find(prefix)
	}
	excluded := map[string]bool{} // directories
	batch := Batcher{Yield: yield}
	for _, e := range x.entries[from:] {
		if !strings.HasPrefix(e.Path, prefix) {
			break
		}
		parentDir := e.Path[:max(0, strings.LastIndexByte(e.Path, '/'))]
		skip := excluded[parentDir]
		if e.Kind == sheaf.EntryDir && (skip || scope.Descend != nil && !scope.Descend(e.Path)) {
			excluded[e.Path] = true
		}
		if skip {
			continue
		}
		if err := batch.Add(ctx, e); err != nil {
			return err
		}
	}
	return batch.Flush(ctx)
}
