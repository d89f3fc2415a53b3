package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Source is a source whose files are cached.
type Source struct {
	source.Source
	URL   string // names the source in keys
	Scope string // if set, files with a digest are shared only with sources of the same scope
	// ByContent means that every identity is computed from the content, and so counts like a digest.
	ByContent bool
	Cache     *Cache
	// Shared means that other nodes fetch the same files at about the same time.
	Shared bool
	// Retain keeps fetched files in the cache until Close, even beyond its limit.
	Retain bool

	initOnce    sync.Once
	slots       chan struct{} // semaphore of the fetches
	sharedSlots chan struct{} // and of those among them that use other nodes
	retained    retainedFiles
}

// maxConcurrentFetches is the number of files that a source fetches concurrently. At 20 ms a request that is 6,400 small files
// a second at most, more than two CPUs store. With 64, the last files of each partition left them idle.
const maxConcurrentFetches = 128

// acquire waits until another file may be fetched. The caller must call release. Slots are granted in FIFO order, so the partition that
// began first is ready first.
func (s *Source) acquire(ctx context.Context) error {
	s.initOnce.Do(func() {
		s.slots, s.sharedSlots = make(chan struct{}, maxConcurrentFetches), make(chan struct{}, maxSharedFetches)
	})
	select {
	case s.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Source) release() { <-s.slots }

// transferrer is a source that reads a listed file with one request.
type transferrer interface {
	// Transfer returns a reader of the file at path in the version that its identity names, and its size, or [UnknownSize].
	// Reading fails with [source.ErrChanged] if the source has another version by now. ok is false if the identity is not sufficient; then
	// the file must be opened.
	Transfer(ctx context.Context, path, identity string) (body io.ReadCloser, size int64, ok bool)
}

// locator is a source whose paths may refer to other files later, such as a list of URLs. Their identities could be equal.
type locator interface {
	// Locate returns the URL of the file at path.
	Locate(ctx context.Context, path string) (string, error)
}

// Fetch returns the local path of the file at rel with the given identity. The file stays until release is called,
// once; links to it stay valid longer. A cached file needs no request.
func (s *Source) Fetch(ctx context.Context, rel, identity string) (host string, release func(), err error) {
	if t, ok := s.Source.(transferrer); ok {
		if body, size, ok := t.Transfer(ctx, rel, identity); ok {
			defer body.Close()
			return s.get(ctx, rel, &sheaf.Entry{Tag: identity, Size: size}, body, func() error { return nil })
		}
	}
	if err := s.acquire(ctx); err != nil {
		return "", nil, err
	}
	f, err := s.Open(ctx, rel, identity)
	s.release() // a caller that waits for a file in the cache must not block others from fetching it
	if err != nil {
		return "", nil, err
	}
	defer func() { _ = f.Close() }() // only read
	e := f.Entry()
	return s.get(ctx, rel, &e, f, f.Check)
}

// storer is a source that has some of its files in this node's store.
type storer interface {
	OpenStored(ctx context.Context, rel, identity string) *intact.File
}

// OpenStored opens a file that needs no copy in the cache, with the attributes that one would have. It returns nil for any other. A small
// file that all partitions read is cached too, so that they can link it.
func (s *Source) OpenStored(ctx context.Context, rel, identity string) *intact.File {
	from, ok := s.Source.(storer)
	if !ok {
		return nil
	}
	f := from.OpenStored(ctx, rel, identity)
	if f != nil && s.Retain && f.Size < intact.LargeSize {
		_ = f.Close() // only read
		return nil
	}
	return f
}

// FetchAll fetches each file of the source, for later calls of Fetch.
func (s *Source) FetchAll(ctx context.Context) error {
	return s.List(ctx, source.Scope{}, func(entries []sheaf.Entry) error {
		for _, e := range entries {
			if e.Kind != sheaf.EntryFile {
				continue
			}
			_, release, err := s.Fetch(ctx, e.Path, e.Identity())
			if err != nil {
				return err
			}
			release()
		}
		return nil
	})
}

func (s *Source) get(ctx context.Context, rel string, e *sheaf.Entry, body io.Reader,
	check func() error) (host string, release func(), err error) {
	location := s.URL + "\x00" + rel
	if l, ok := s.Source.(locator); ok {
		if location, err = l.Locate(ctx, rel); err != nil {
			return "", nil, err
		}
	}
	key := NewKey(location, e.Identity(), e.Size)
	if key.Source == "" || s.ByContent {
		key.Source = s.Scope
	}
	key.Origin, key.Exec = sheaf.Origin(s.URL), e.Exec
	if e.Tag != "" { // otherwise the identity already contains it
		key.Modified = e.MTime
	}
	host, release, err = s.Cache.Get(ctx, key, func(ctx context.Context, w io.Writer) error {
		if err := s.acquire(ctx); err != nil {
			return err
		}
		defer s.release()
		if s.fetchShared(ctx, w, body, e.Size) {
			return nil
		}
		if err := download(ctx, w, body, e.Size); err != nil {
			return fmt.Errorf("fetch %q: %w", rel, err)
		}
		return errors.Join(ctx.Err(), check())
	})
	if err == nil && s.Retain {
		s.retained.add(s.Cache, rel, key)
	}
	return host, release, err
}

// Close releases the retained files, and closes the source.
func (s *Source) Close() error {
	s.retained.close(s.Cache)
	return s.Source.Close()
}

// download copies a file to the writer of a [Fetch], a large one in ranges if its source allows that.
func download(ctx context.Context, w io.Writer, body io.Reader, size int64) error {
	sections, hasSections := body.(sectioner)
	if file, isFile := w.(*limitWriter); isFile && hasSections && size > minRangedBytes {
		err := file.fillAt(func(to *os.File) error { return fetchRanges(ctx, sections, to, size) })
		if !errors.Is(err, errNoRanges) {
			return err
		}
	}
	buffer := bufferPool.Get().(*[32 << 10]byte)
	defer bufferPool.Put(buffer)
	_, err := io.CopyBuffer(w, contextReader{ctx, body}, buffer[:])
	return err
}

// bufferPool has buffers for copies: most files may be much smaller.
var bufferPool = sync.Pool{New: func() any { return new([32 << 10]byte) }}

// contextReader stops reading when a context ends.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (u contextReader) Read(p []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	return u.r.Read(p)
}
