package merged

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"io"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/symlink"
	"github.com/sheaf-run/agent/sheaf"
)

// Stat returns the entry of a file or directory.
func (s *Source) Stat(ctx context.Context, rel string) (sheaf.Entry, error) {
	_, e, err := s.lookup(ctx, rel)
	return e, err
}

// lookup returns the entry at a path and, unless that is a directory, the file that holds its content.
func (s *Source) lookup(ctx context.Context, rel string) (*sheaf.File, sheaf.Entry, error) {
	if err := source.CheckPath(rel); err != nil {
		return nil, sheaf.Entry{}, err
	}
	f, idx, err := s.open(ctx)
	if err != nil {
		return nil, sheaf.Entry{}, err
	}
	meta, err := idx.find(f, rel)
	if err != nil {
		return nil, sheaf.Entry{}, err
	}
	if meta != nil {
		return idx.entry(f, meta)
	}
	dir, err := idx.isDir(f, rel)
	if err == nil && !dir {
		err = notFoundError(rel)
	}
	if err != nil {
		return nil, sheaf.Entry{}, err
	}
	return nil, sheaf.Entry{Path: rel, Kind: sheaf.EntryDir}, nil
}

func notFoundError(rel string) error {
	return sheaf.NotFound.Errorf("the result has no %q", rel)
}

// entry returns the listing entry of v and the file that holds its content: for a link, the target.
func (idx *index) entry(f io.ReaderAt, meta *sheaf.File) (*sheaf.File, sheaf.Entry, error) {
	e := sheaf.Entry{Path: meta.Path, Kind: sheaf.EntryFile}
	if meta.Link != "" {
		target, err := symlink.Resolve(meta.Path, func(p string) (string, error) {
			link, err := idx.find(f, p)
			if link == nil {
				return "", err
			}
			return link.Link, nil
		})
		switch {
		case errors.Is(err, symlink.ErrOutside):
			e.Kind = sheaf.EntryEscape
			return nil, e, nil
		case errors.Is(err, symlink.ErrLoop):
			e.Kind = sheaf.EntryDangling
			return nil, e, nil
		case err != nil:
			return nil, e, err
		}
		if meta, err = idx.find(f, target); err != nil {
			return nil, e, err
		}
		if meta == nil {
			e.Kind = sheaf.EntryDangling
			if dir, err := idx.isDir(f, target); err != nil || dir || target == "." {
				e.Kind, e.Link = sheaf.EntryDirLink, target
				return nil, e, err
			}
			return nil, e, nil
		}
		if idx.linkTargets {
			e.Link = target
		}
	}
	e.Size, e.Tag, e.Exec, e.MTime = meta.Size, fileIdentity(meta), meta.Mode&0o111 != 0, entryMTime(meta.Modified)
	return meta, e, nil
}

// entryMTime converts a modification time to the format of entries.
func entryMTime(t time.Time) int64 {
	if t.Year() < 1700 || t.Year() > 2200 { // unknown, or out of range for nanoseconds
		return 0
	}
	return cmp.Or(t.UnixNano(), 1) // reproducible archives date files to 1970, and 0 means unknown
}

// fileIdentity returns the identity of a file: its digest or, for a file of several parts, a hash of the parts' digests. The
// digest of the joined file is unknown before it is joined.
func fileIdentity(meta *sheaf.File) string {
	if meta.SHA256 != "" {
		return "sha256:" + meta.SHA256
	}
	h := sha256.New()
	for _, p := range meta.Parts {
		_, _ = fmt.Fprintf(h, "%d %s\n", p.Size, p.SHA256)
		if p.Offset > 0 || p.Newline {
			_, _ = fmt.Fprintf(h, "%d %v\n", p.Offset, p.Newline)
		}
	}
	return fmt.Sprintf("etag:%s:%d", hex.EncodeToString(h.Sum(nil)), meta.Size)
}

// List lists the files of the manifest.
func (s *Source) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	prefix := ""
	if scope.Below != "" {
		if err := source.CheckPath(scope.Below); err != nil {
			return err
		}
		prefix = scope.Below + "/"
	}
	f, idx, err := s.open(ctx)
	if err != nil {
		return err
	}
	if prefix != "" {
		dir, err := idx.isDir(f, scope.Below)
		if err == nil && !dir {
			err = notFoundError(prefix)
		}
		if err != nil {
			return err
		}
	}
	l := &listing{ctx: ctx, index: idx, prefixLen: len(prefix), scope: scope, batch: source.Batcher{Yield: yield},
		scopeCache: map[string]bool{}}
	l.nextLateDir, _ = slices.BinarySearch(idx.lateDirs, prefix)
	err = idx.scanFrom(f, prefix, func(meta *sheaf.File) (bool, error) {
		if !strings.HasPrefix(meta.Path, prefix) {
			return false, nil
		}
		return true, l.file(f, meta)
	})
	if err != nil {
		return err
	}
	return l.batch.Flush(ctx)
}

// listing is a listing in progress.
type listing struct {
	ctx         context.Context
	index       *index
	prefixLen   int // length of the listed directory's path, with its slash
	scope       source.Scope
	batch       source.Batcher
	last        string          // the previous file
	nextLateDir int             // position in index.late
	scopeCache  map[string]bool // whether each directory is in the scope
}

// maxScopeCache is the maximum number of entries in listing.scopeCache.
const maxScopeCache = 4096

func (l *listing) file(f io.ReaderAt, meta *sheaf.File) error {
	var dirs []string // those between the previous file and this one
	for ; l.nextLateDir < len(l.index.lateDirs) && l.index.lateDirs[l.nextLateDir] < meta.Path; l.nextLateDir++ {
		dirs = append(dirs, l.index.lateDirs[l.nextLateDir])
	}
	for i := l.prefixLen; i < len(meta.Path); i++ {
		if meta.Path[i] != '/' || strings.HasPrefix(l.last, meta.Path[:i+1]) {
			continue
		}
		if _, late := slices.BinarySearch(l.index.lateDirs, meta.Path[:i]); !late {
			dirs = append(dirs, meta.Path[:i])
		}
	}
	slices.Sort(dirs) // a late directory may be in a new one
	for _, dir := range dirs {
		if err := l.dir(dir); err != nil {
			return err
		}
	}
	l.last = meta.Path
	if !l.inScope(meta.Path) || strings.HasSuffix(meta.Path, "/") {
		return l.ctx.Err()
	}
	_, e, err := l.index.entry(f, meta)
	if err != nil {
		return err
	}
	return l.batch.Add(l.ctx, e)
}

func (l *listing) dir(path string) error {
	if !l.inScope(path) {
		return nil
	}
	return l.batch.Add(l.ctx, sheaf.Entry{Path: path, Kind: sheaf.EntryDir})
}

// inScope reports whether the scope includes all parent directories of a path.
func (l *listing) inScope(path string) bool {
	if l.scope.Descend == nil {
		return true
	}
	for i := l.prefixLen; i < len(path); i++ {
		if path[i] != '/' {
			continue
		}
		included, known := l.scopeCache[path[:i]]
		if !known {
			if len(l.scopeCache) >= maxScopeCache {
				clear(l.scopeCache)
			}
			included = l.scope.Descend(path[:i])
			l.scopeCache[path[:i]] = included
		}
		if !included {
			return false
		}
	}
	return true
}
