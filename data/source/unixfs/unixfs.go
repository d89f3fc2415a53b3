// Package unixfs reads files and directories from content-addressed blocks, as IPFS stores them. The caller provides
// the blocks, for example from a CAR file or a gateway.
//
// The package verifies every block by its CID before it uses any of it, so the provider need not be trusted. A file's
// identity is its CID. Directories may be split into shards. Links are followed inside the source. Sizes that a block
// claims are checked against the sizes of its parts.
package unixfs

import (
	"context"
	"fmt"
	"path"
	"strings"
	"sync"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Source provides the files below a CID, or one file.
type Source struct {
	source.NotLocal
	blocks  Blocks
	root    cid.Cid
	subPath string // path below root where the source begins; "" for root itself
	dirs    *dirCache

	mu         sync.Mutex
	start      *inode // the directory or file at subPath; nil until first used
	singleName string // name of a single file
}

var _ source.Source = (*Source)(nil)

// New returns a source of the files at subPath, which is relative and clean, in a CID. It reads nothing yet.
func New(blocks Blocks, root cid.Cid, subPath string) (*Source, error) {
	if err := checkCID(root); err != nil {
		return nil, err
	}
	if subPath != "" {
		if err := source.CheckPath(subPath); err != nil {
			return nil, err
		}
	}
	return &Source{blocks: blocks, root: root, subPath: subPath, dirs: newDirCache()}, nil
}

// node reads and verifies a block.
func (s *Source) node(ctx context.Context, c cid.Cid) (*node, error) {
	block, err := s.block(ctx, c)
	if err != nil {
		return nil, err
	}
	return decode(c, block)
}

func (s *Source) block(ctx context.Context, c cid.Cid) ([]byte, error) {
	if err := checkCID(c); err != nil {
		return nil, err
	}
	if c.Prefix().MhType == multihash.IDENTITY {
		h, err := multihash.Decode(c.Hash())
		if err != nil {
			return nil, malformedError(c, "has a malformed CID: %v", err)
		}
		return h.Digest, nil
	}
	block, err := s.blocks.Get(ctx, c)
	if err != nil {
		return nil, err
	}
	return block, Verify(c, block)
}

// rootInode returns the directory or file where the source begins.
func (s *Source) rootInode(ctx context.Context) (*inode, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.start != nil {
		return s.start, nil
	}
	parent := &Source{blocks: s.blocks, dirs: s.dirs}
	var err error
	if parent.start, err = s.resolveLink(ctx, link{cid: s.root, size: -1}); err != nil {
		return nil, err
	}
	start, singleName := parent.start, s.root.String()
	if s.subPath != "" {
		singleName = path.Base(s.subPath)
		start, err = parent.lookup(ctx, s.subPath)
		if err == nil && start != nil && start.kind == 0 {
			start, err = parent.followSymlink(ctx, s.subPath)
			if err == nil && start.kind == sheaf.EntryDirLink {
				start, err = parent.lookup(ctx, strings.TrimPrefix(start.target, "."))
			}
		}
		if err != nil {
			return nil, err
		}
	}
	if start == nil || start.kind != sheaf.EntryFile && start.kind != sheaf.EntryDir {
		return nil, sheaf.NotFound.Errorf("below %s there is no file or directory %q", s.root, s.subPath).WithField("source").
			WithHint("check the path")
	}
	s.start = start
	if !start.isDir() {
		s.singleName = singleName
	}
	return start, nil
}

// entry returns the listing entry of f at rel, and f with links resolved.
func (s *Source) entry(ctx context.Context, rel string, f *inode) (sheaf.Entry, *inode, error) {
	e := sheaf.Entry{Path: rel}
	if f.kind == 0 {
		var err error
		if f, err = s.followSymlink(ctx, rel); err != nil {
			return e, nil, err
		}
	}
	e.Link = f.target
	e.Kind = f.kind
	if e.Kind == sheaf.EntryFile {
		e.Size, e.Tag = f.size, "cid:"+f.cid.String()
	}
	return e, f, nil
}

// stat returns the entry at a path given by a caller.
func (s *Source) stat(ctx context.Context, rel string) (sheaf.Entry, *inode, error) {
	if err := source.CheckPath(rel); err != nil {
		return sheaf.Entry{}, nil, err
	}
	f, err := s.rootInode(ctx)
	if err != nil {
		return sheaf.Entry{}, nil, err
	}
	if s.singleName != "" {
		if rel != s.singleName {
			return sheaf.Entry{}, nil, s.notFoundError(rel)
		}
		return s.entry(ctx, rel, f)
	}
	if f, err = s.lookup(ctx, rel); err != nil {
		return sheaf.Entry{}, nil, fmt.Errorf("stat %q: %w", rel, err)
	}
	if f == nil {
		return sheaf.Entry{}, nil, s.notFoundError(rel)
	}
	return s.entry(ctx, rel, f)
}

func (s *Source) notFoundError(rel string) error {
	return sheaf.NotFound.Errorf("the source has no %q", rel).WithField("source")
}

// Stat returns the entry at a path.
func (s *Source) Stat(ctx context.Context, rel string) (sheaf.Entry, error) {
	e, _, err := s.stat(ctx, rel)
	return e, err
}

// Open opens a file. It reads at most the file's first block.
func (s *Source) Open(ctx context.Context, rel, identity string) (source.File, error) {
	e, f, err := s.stat(ctx, rel)
	if err == nil {
		err = source.CheckFile(e, identity, "run the job again")
	}
	if err != nil {
		return nil, err
	}
	n := f.node
	if n == nil {
		if n, err = s.node(ctx, f.cid); err != nil {
			return nil, fmt.Errorf("open %q: %w", rel, err)
		}
		e.Size = n.size
	}
	return &file{s: s, ctx: ctx, entry: e, cid: f.cid, root: n}, nil
}

// List lists one directory after another, with several concurrent block requests.
func (s *Source) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	root, err := s.rootInode(ctx)
	if err != nil {
		return err
	}
	l := &lister{s: s, ctx: ctx, scope: scope, batch: source.Batcher{Yield: yield}}
	switch {
	case s.singleName != "" && scope.Below != "":
		return s.notFoundError(scope.Below)
	case s.singleName != "":
		e, _, err := s.entry(ctx, s.singleName, root)
		if err != nil {
			return err
		}
		return yield([]sheaf.Entry{e})
	case scope.Below != "":
		e, f, err := s.stat(ctx, scope.Below)
		if err != nil {
			return err
		}
		if e.Kind != sheaf.EntryDir {
			return s.notFoundError(scope.Below + "/")
		}
		root = f
	}
	if err := l.dir(scope.Below, root, 0); err != nil {
		return err
	}
	return l.batch.Flush(ctx)
}

// lister is a listing in progress.
type lister struct {
	s     *Source
	ctx   context.Context
	scope source.Scope
	batch source.Batcher
}

// deferredDir is a directory whose content must wait until its siblings that sort before it are listed: names that share its
// prefix and continue with a character below the slash.
type deferredDir struct {
	rel string
	f   *inode
}

// dir lists a directory.
func (l *lister) dir(rel string, f *inode, depth int) error {
	if depth > maxDepth {
		return sheaf.Invalid.Errorf("directories nest too deep at %q", rel).WithField("source").WithLimitf("%d levels", maxDepth)
	}
	all, err := l.s.children(l.ctx, f.cid, f.node)
	if err != nil {
		return fmt.Errorf("list %q: %w", rel, err)
	}
	var deferred []deferredDir
	enter := func(before string) error {
		for len(deferred) > 0 {
			last := deferred[len(deferred)-1]
			if before != "" && strings.Compare(before, last.rel+"/") < 0 {
				return nil
			}
			deferred = deferred[:len(deferred)-1]
			if err := l.dir(last.rel, last.f, depth+1); err != nil {
				return err
			}
		}
		return nil
	}
	for len(all) > 0 {
		batch := all[:min(len(all), 16*fetchConcurrency)]
		all = all[len(batch):]
		entries, inodes, err := l.entries(rel, batch)
		if err != nil {
			return fmt.Errorf("list %q: %w", rel, err)
		}
		for i, e := range entries {
			if err := enter(e.Path); err != nil {
				return err
			}
			if err := l.batch.Add(l.ctx, e); err != nil {
				return err
			}
			if e.Kind == sheaf.EntryDir && (l.scope.Descend == nil || l.scope.Descend(e.Path)) {
				deferred = append(deferred, deferredDir{e.Path, inodes[i]})
			}
		}
	}
	return enter("")
}

// entries returns the entries for some names of a directory.
func (l *lister) entries(rel string, batch []child) ([]sheaf.Entry, []*inode, error) {
	entries, inodes := make([]sheaf.Entry, len(batch)), make([]*inode, len(batch))
	g, ctx := errgroup.WithContext(l.ctx)
	g.SetLimit(fetchConcurrency)
	for i, k := range batch {
		name := path.Join(rel, k.name)
		if !k.describesTarget() && l.scope.Needs != nil && !l.scope.Needs(name) {
			entries[i].Path = name
			continue
		}
		g.Go(func() error {
			f, err := l.s.resolveLink(ctx, k.link)
			if err != nil {
				return fmt.Errorf("%q: %w", k.name, err)
			}
			entries[i], inodes[i], err = l.s.entry(ctx, name, f)
			return err
		})
	}
	return entries, inodes, g.Wait()
}
