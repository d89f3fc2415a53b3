// Package car reads and writes CAR files: files of content-addressed blocks, each with its CID.
//
// A source is the files below a root of a local CAR file. Package unixfs verifies each block, so neither the author
// of the file nor its index is trusted.
//
// [Write] writes files as a CAR file: CIDv1, sha2-256, raw leaves, chunks of 1 MiB, balanced trees with at most 174
// links per node, and shards with a fanout of 256 for directories over 256 KiB. The command ipfs add --cid-version=1
// --chunker=size-1048576 does the same and returns the same CID. A [Writer] writes the same CAR file from files that
// arrive one by one and can be read only once, such as the results of a run.
package car

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/ipld/go-car/v2/storage"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/unixfs"
	"github.com/sheaf-run/agent/sheaf"
)

// maxHeaderBytes is the largest header in bytes: enough for thousands of roots.
const maxHeaderBytes = 1 << 20

// Provide is the [source.Provider] of car://. It advertises no roots: those of file:// apply.
func Provide(env source.Env) (source.Opener, []sheaf.NodeSource, error) {
	return opener(source.Config{Files: env.Files, User: env.User}), nil, nil
}

// Opener opens car:///PATH, the files of a CAR file in one of the directories. If the file has several roots, or only
// a part is wanted, a fragment selects it: #CID, #/path or #CID/path.
func Opener(roots []source.Root) source.Opener { return opener(source.Config{Files: roots}) }

func opener(files source.Config) source.Opener {
	return func(rawURL string) (source.Source, error) {
		u, err := url.Parse(rawURL)
		if err != nil || u.Scheme != "car" || u.Host != "" && u.Host != "localhost" || u.RawQuery != "" || !strings.HasPrefix(u.Path, "/") {
			return nil, source.InvalidURL(rawURL, "names no CAR file", "write car:///path/file.car, with three slashes")
		}
		rootCID, subPath, _ := strings.Cut(u.Fragment, "/")
		c := &carSource{}
		if rootCID != "" {
			if c.root, err = unixfs.Parse(rootCID); err != nil {
				return nil, err
			}
		}
		subPath = strings.Trim(subPath, "/")
		if subPath != "" && source.CheckPath(subPath) != nil {
			return nil, source.InvalidURL(rawURL, "has a path after # that is not clean", "write it without .. and double slashes")
		}
		c.subPath = subPath
		c.dir, err = source.Open(sheaf.FileURL(u.Path), files)
		if err != nil {
			return nil, err
		}
		c.name = path.Base(path.Clean(u.Path))
		if _, isDir := c.dir.Local(""); isDir {
			return nil, errors.Join(source.InvalidURL(rawURL, "is a directory", "name a CAR file, or the directory with file://"),
				c.dir.Close())
		}
		return c, nil
	}
}

// carSource is a source of the files in a CAR file.
type carSource struct {
	source.NotLocal
	dir     source.Source // the directory with the CAR file
	name    string
	root    cid.Cid // undefined means the file's only root
	subPath string

	mu      sync.Mutex
	archive *sharedFile // nil until first used
	source  *unixfs.Source
	closed  bool
}

// sharedFile is an open CAR file, shared by the source and its open files.
type sharedFile struct {
	source.File
	refs atomic.Int32
}

// release releases one reference; the last one closes the file.
func (h *sharedFile) release() error {
	if h.refs.Add(-1) > 0 {
		return nil
	}
	return h.Close()
}

// memberFile is an open file of the source.
type memberFile struct {
	source.File
	close func() error
}

// Close closes the file and releases the CAR file.
func (f memberFile) Close() error { return errors.Join(f.File.Close(), f.close()) }

// load opens the CAR file and indexes its blocks on the first call.
func (f *carSource) load(ctx context.Context) (*unixfs.Source, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.source != nil {
		return f.source, nil
	}
	if f.closed {
		return nil, errors.New("the source is closed")
	}
	opened, err := f.dir.Open(ctx, f.name, "")
	if err != nil {
		return nil, err
	}
	f.source, err = f.index(opened)
	if err != nil {
		return nil, errors.Join(err, opened.Close())
	}
	f.archive = &sharedFile{File: opened}
	f.archive.refs.Store(1)
	return f.source, nil
}

func (f *carSource) index(opened source.File) (*unixfs.Source, error) {
	corruptError := func(err error) error {
		return sheaf.Invalid.Errorf("%q cannot be read as a CAR file", f.name).WithCause(err).WithField("source").
			WithHint("recreate it, as with ipfs dag export")
	}
	blocks, err := newBlockStore(opened)
	if err != nil {
		return nil, corruptError(err)
	}
	root := f.root
	if !root.Defined() {
		roots := blocks.car.Roots()
		if len(roots) != 1 {
			return nil, sheaf.Invalid.Errorf("%q has %d roots", f.name, len(roots)).WithField("source").
				WithHint("name one of them: car:///path/file.car#CID")
		}
		root = roots[0]
	}
	return unixfs.New(blocks, root, f.subPath)
}

// blockStore reads the blocks of a CAR file.
type blockStore struct{ car storage.ReadableCar }

func newBlockStore(opened source.File) (b *blockStore, err error) {
	// The library panics on some malformed lengths.
	defer func() {
		if r := recover(); r != nil {
			b, err = nil, fmt.Errorf("it has invalid lengths: %v", r)
		}
	}()
	car, err := storage.OpenReadable(opened, carv2.MaxAllowedHeaderSize(maxHeaderBytes),
		carv2.MaxAllowedSectionSize(unixfs.MaxBlock+(1<<10)),
		carv2.ZeroLengthSectionAsEOF(true))
	if err != nil {
		return nil, err
	}
	return &blockStore{car}, nil
}

// Get reads a block.
func (b *blockStore) Get(ctx context.Context, c cid.Cid) (block []byte, err error) {
	defer func() {
		if r := recover(); r != nil {
			block, err = nil, sheaf.Invalid.Errorf("block %s of the CAR file cannot be read: its length is invalid", c).WithField("source")
		}
	}()
	block, err = b.car.Get(ctx, c.KeyString())
	var missing storage.ErrNotFound
	switch {
	case errors.As(err, &missing):
		return nil, sheaf.NotFound.Errorf("the CAR file has no block %s", c).WithField("source").
			WithHint("recreate it, with all blocks below its root")
	case err != nil:
		return nil, sheaf.Invalid.Errorf("block %s of the CAR file cannot be read", c).WithCause(err).WithField("source").
			WithHint("recreate it")
	case len(block) > unixfs.MaxBlock:
		return nil, sheaf.TooLarge.Errorf("block %s has %d bytes", c, len(block)).WithField("source").
			WithLimitf("%d bytes", unixfs.MaxBlock)
	}
	return block, nil
}

// List lists the files below the root.
func (f *carSource) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	s, err := f.load(ctx)
	if err != nil {
		return err
	}
	return s.List(ctx, scope, yield)
}

// Stat returns the entry at a path.
func (f *carSource) Stat(ctx context.Context, path string) (sheaf.Entry, error) {
	s, err := f.load(ctx)
	if err != nil {
		return sheaf.Entry{}, err
	}
	return s.Stat(ctx, path)
}

// Open opens a file below the root.
func (f *carSource) Open(ctx context.Context, path, identity string) (source.File, error) {
	s, err := f.load(ctx)
	if err != nil {
		return nil, err
	}
	opened, err := s.Open(ctx, path, identity)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.archive == nil {
		return nil, errors.Join(errors.New("the source is closed"), opened.Close())
	}
	f.archive.refs.Add(1)
	return memberFile{opened, sync.OnceValue(f.archive.release)}, nil
}

// Close closes the CAR file.
func (f *carSource) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.dir.Close()
	if f.archive != nil {
		err = errors.Join(err, f.archive.release())
	}
	f.archive, f.source, f.closed = nil, nil, true
	return err
}
