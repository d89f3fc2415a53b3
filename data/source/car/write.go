package car

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/ipfs/go-unixfsnode/data/builder"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/ipld/go-car/v2/storage"
	dagpb "github.com/ipld/go-codec-dagpb"
	"github.com/ipld/go-ipld-prime"
	"github.com/ipld/go-ipld-prime/linking"
	cidlink "github.com/ipld/go-ipld-prime/linking/cid"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// chunker splits files into chunks; the library itself uses 174 links per node.
const chunker = "size-1048576"

// Files are the input of a CAR file: a data/source Source, or anything that lists and opens files in the same way.
type Files interface {
	List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error
	Open(ctx context.Context, path, identity string) (source.File, error)
}

// Write writes the files below a local directory to w as a CAR file, version 1, and returns its only root. See
// [WriteFiles].
func Write(ctx context.Context, dir string, w io.Writer) (cid.Cid, error) {
	files, err := source.OpenLocal(dir)
	if err != nil {
		return cid.Undef, err
	}
	defer func() { _ = files.Close() }() // only read
	return WriteFiles(ctx, files, w)
}

// WriteFiles writes files to w as a CAR file, version 1, and returns its only root, a directory. The root comes first
// in a CAR file, so WriteFiles reads all files twice: first to compute the CID, without writing. It fails with a
// wrapped [source.ErrChanged] if files changed in between, and for entries that are neither files nor directories.
func WriteFiles(ctx context.Context, files Files, w io.Writer) (cid.Cid, error) {
	t := &tree{ctx: ctx, files: files, dirs: map[string][]sheaf.Entry{"": nil}}
	if err := files.List(ctx, source.Scope{}, t.add); err != nil {
		return cid.Undef, fmt.Errorf("list files for a CAR: %w", err)
	}
	root, err := t.write(func(cid.Cid, []byte) error { return nil })
	if err != nil {
		return cid.Undef, fmt.Errorf("compute the CID: %w", err)
	}
	car, err := storage.NewWritable(w, []cid.Cid{root}, carv2.WriteAsCarV1(true))
	if err != nil {
		return cid.Undef, fmt.Errorf("write a CAR: %w", err)
	}
	second, err := t.write(func(c cid.Cid, block []byte) error { return car.Put(ctx, c.KeyString(), block) })
	if err == nil && second != root {
		err = sheaf.Conflict.New("the files changed while they were read").WithCause(source.ErrChanged).
			WithHint("try again when nobody writes to them")
	}
	if err := errors.Join(err, car.Finalize()); err != nil {
		return cid.Undef, fmt.Errorf("write a CAR: %w", err)
	}
	return root, nil
}

// tree is the set of files to write.
type tree struct {
	ctx   context.Context
	files Files
	dirs  map[string][]sheaf.Entry // entries by the path of their directory
}

// add adds a batch of the listing.
func (t *tree) add(entries []sheaf.Entry) error {
	for _, e := range entries {
		switch e.Kind {
		case sheaf.EntryDir:
			t.dirs[e.Path] = nil
		case sheaf.EntryFile:
		default:
			return sheaf.Invalid.Errorf("%q is a %s", e.Path, e.Kind).
				WithHint("leave it out: a CAR file contains only files and directories")
		}
		dir := parentDir(e.Path)
		t.dirs[dir] = append(t.dirs[dir], e)
	}
	return nil
}

func parentDir(p string) string { return p[:max(0, strings.LastIndexByte(p, '/'))] }

// write creates the blocks of the whole tree, children before parents, and returns the root.
func (t *tree) write(put func(cid.Cid, []byte) error) (cid.Cid, error) {
	links := cidlink.DefaultLinkSystem()
	links.StorageWriteOpener = func(linking.LinkContext) (io.Writer, linking.BlockWriteCommitter, error) {
		var b bytes.Buffer
		return &b, func(l ipld.Link) error {
			if err := t.ctx.Err(); err != nil {
				return err
			}
			return put(l.(cidlink.Link).Cid, b.Bytes())
		}, nil
	}
	link, _, err := t.dir(&links, "")
	if err != nil {
		return cid.Undef, err
	}
	return link.(cidlink.Link).Cid, nil
}

func (t *tree) dir(links *ipld.LinkSystem, dir string) (ipld.Link, uint64, error) {
	names := make([]dagpb.PBLink, 0, len(t.dirs[dir]))
	for _, e := range t.dirs[dir] {
		build := t.file
		if e.Kind == sheaf.EntryDir {
			build = t.subdir
		}
		l, size, err := build(links, e)
		if err != nil {
			return nil, 0, err
		}
		name, err := builder.BuildUnixFSDirectoryEntry(path.Base(e.Path), int64(size), l)
		if err != nil {
			return nil, 0, fmt.Errorf("%q: %w", e.Path, err)
		}
		names = append(names, name)
	}
	l, size, err := builder.BuildUnixFSDirectory(names, links)
	if err != nil {
		return nil, 0, fmt.Errorf("directory %q: %w", dir, err)
	}
	return l, size, nil
}

func (t *tree) subdir(links *ipld.LinkSystem, e sheaf.Entry) (ipld.Link, uint64, error) {
	return t.dir(links, e.Path)
}

func (t *tree) file(links *ipld.LinkSystem, e sheaf.Entry) (ipld.Link, uint64, error) {
	f, err := t.files.Open(t.ctx, e.Path, e.Identity())
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = f.Close() }() // only read
	l, size, err := builder.BuildUnixFSFile(f, chunker, links)
	if err != nil {
		return nil, 0, fmt.Errorf("read %q: %w", e.Path, err)
	}
	return l, size, f.Check()
}
