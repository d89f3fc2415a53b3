package unixfs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/ipfs/go-unixfsnode/data"
	"golang.org/x/sync/errgroup"

	links "github.com/sheaf-run/agent/data/symlink"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// fetchConcurrency is the number of concurrent block requests.
	fetchConcurrency = 16
	// maxChildren is the maximum number of names in one directory, which are in memory while it is listed.
	maxChildren = 5_000_000
	// maxShardDepth is the deepest nesting of a directory's shards: a hash of 64 bits has no more parts.
	maxShardDepth = 16
	// maxDepth is the deepest nesting of directories.
	maxDepth = 512
)

// child is a name in a directory.
type child struct {
	name string
	link
}

// children returns the names in a directory, in order.
func (s *Source) children(ctx context.Context, c cid.Cid, n *node) ([]child, error) {
	return s.dirs.load(ctx, c, func() ([]child, error) { return s.readChildren(ctx, c, n) })
}

func (s *Source) readChildren(ctx context.Context, c cid.Cid, n *node) ([]child, error) {
	var all []child
	if n.kind == data.Data_Directory {
		for _, l := range n.links {
			all = append(all, child{l.name, l})
		}
	} else {
		var err error
		if all, err = s.readShards(ctx, c, n); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b child) int { return strings.Compare(a.name, b.name) })
	for i, k := range all {
		if k.name == "" || k.name == "." || k.name == ".." || strings.ContainsAny(k.name, "/\x00") {
			return nil, malformedError(c, "has the name %q in it, which no file can have", k.name)
		}
		if i > 0 && all[i-1].name == k.name {
			return nil, malformedError(c, "has the name %q twice", k.name)
		}
	}
	return all, nil
}

// readShards collects the names of a directory in shards, level by level. A link's name begins with its slot in
// hexadecimal. The file's name follows, except in links to further shards.
func (s *Source) readShards(ctx context.Context, root cid.Cid, n *node) ([]child, error) {
	if n.fanout < 2 || n.fanout > 1024 || n.fanout&(n.fanout-1) != 0 {
		return nil, malformedError(root, "is a directory in %d shards", n.fanout)
	}
	width := len(fmt.Sprintf("%X", n.fanout-1))
	var all []child
	level := []*node{n}
	for depth := 0; len(level) > 0; depth++ {
		if depth == maxShardDepth {
			return nil, malformedError(root, "is a directory whose shards nest deeper than %d", maxShardDepth)
		}
		var next []cid.Cid
		for _, m := range level {
			for _, l := range m.links {
				switch {
				case len(l.name) < width:
					return nil, malformedError(root, "is a directory with a shard that has no slot")
				case len(l.name) == width:
					next = append(next, l.cid)
				default:
					all = append(all, child{l.name[width:], l})
				}
			}
		}
		if len(all)+len(next) > maxChildren {
			return nil, sheaf.TooLarge.Errorf("directory %s has too many names", root).WithField("source").
				WithLimitf("%d names", maxChildren).WithHint("spread the files over several directories")
		}
		var err error
		if level, err = s.nodes(ctx, next); err != nil {
			return nil, err
		}
		for i, m := range level {
			if m.kind != data.Data_HAMTShard || m.fanout != n.fanout {
				return nil, malformedError(next[i], "is no shard of its directory")
			}
		}
	}
	return all, nil
}

// nodes reads several blocks concurrently.
func (s *Source) nodes(ctx context.Context, cids []cid.Cid) ([]*node, error) {
	all := make([]*node, len(cids))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fetchConcurrency)
	for i, c := range cids {
		g.Go(func() (err error) {
			all[i], err = s.node(ctx, c)
			return err
		})
	}
	return all, g.Wait()
}

// inode is a file or directory at a path.
type inode struct {
	cid    cid.Cid
	node   *node // nil for a file that is one raw block, whose size comes from the directory
	size   int64
	kind   sheaf.EntryKind // for a link, the kind of its target
	target string          // for a link to a directory, its target
}

func (f *inode) isDir() bool {
	return f.node != nil && (f.node.kind == data.Data_Directory || f.node.kind == data.Data_HAMTShard)
}

// hasPlausibleSize reports whether a raw file can have the size that its directory gives. The format leaves that size
// unchecked, and some tools write 0 there. [Source.Open] takes the size from the file's own block.
func (l *link) hasPlausibleSize() bool {
	return l.size > 0 && l.size <= MaxBlock
}

// describesTarget reports whether a link alone gives the kind and size of its target.
func (l *link) describesTarget() bool { return l.cid.Prefix().Codec == cid.Raw && l.hasPlausibleSize() }

// resolveLink reads a link's target, as far as needed to determine its kind and size.
func (s *Source) resolveLink(ctx context.Context, l link) (*inode, error) {
	if l.describesTarget() {
		if err := checkCID(l.cid); err != nil {
			return nil, err
		}
		return &inode{cid: l.cid, size: l.size, kind: sheaf.EntryFile}, nil
	}
	n, err := s.node(ctx, l.cid)
	if err != nil {
		return nil, err
	}
	f := &inode{cid: l.cid, node: n, size: n.size}
	switch n.kind {
	case data.Data_File, data.Data_Raw:
		f.kind = sheaf.EntryFile
	case data.Data_Directory, data.Data_HAMTShard:
		f.kind = sheaf.EntryDir
	case data.Data_Symlink:
	default:
		return nil, malformedError(l.cid, "is neither a file nor a directory")
	}
	return f, nil
}

// lookup finds a path from the root without following links. It returns nil if the path does not exist.
func (s *Source) lookup(ctx context.Context, rel string) (*inode, error) {
	f, err := s.rootInode(ctx)
	if err != nil || rel == "" {
		return f, err
	}
	for name := range strings.SplitSeq(rel, "/") {
		if !f.isDir() {
			return nil, nil
		}
		all, err := s.children(ctx, f.cid, f.node)
		if err != nil {
			return nil, err
		}
		i, ok := slices.BinarySearchFunc(all, name, func(k child, name string) int { return strings.Compare(k.name, name) })
		if !ok {
			return nil, nil
		}
		if f, err = s.resolveLink(ctx, all[i].link); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// followSymlink resolves the link at rel inside the source.
func (s *Source) followSymlink(ctx context.Context, rel string) (*inode, error) {
	target, err := links.Resolve(rel, func(p string) (string, error) {
		f, err := s.lookup(ctx, p)
		if err != nil || f == nil || f.kind != 0 {
			return "", err
		}
		return string(f.node.data), nil
	})
	switch {
	case errors.Is(err, links.ErrOutside):
		return &inode{kind: sheaf.EntryEscape}, nil
	case errors.Is(err, links.ErrLoop):
		return &inode{kind: sheaf.EntryDangling}, nil
	case err != nil:
		return nil, err
	case target == ".":
		return &inode{kind: sheaf.EntryDirLink, target: target}, nil
	}
	f, err := s.lookup(ctx, target)
	switch {
	case err != nil:
		return nil, err
	case f == nil:
		return &inode{kind: sheaf.EntryDangling}, nil
	case f.kind == sheaf.EntryDir:
		return &inode{kind: sheaf.EntryDirLink, target: target}, nil
	}
	return f, nil
}
