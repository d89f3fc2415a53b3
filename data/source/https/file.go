package https

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/url"
	"os"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

// probe requests the version of a file or archive. The resource needs a digest if a change or a truncated transfer
// would go unnoticed.
func (s *baseSource) probe(ctx context.Context, r resource) (version, error) {
	v, err := s.client.probe(ctx, r.url)
	if err != nil || r.digest != "" {
		return v, err
	}
	const hint = "add its digest: …#sha256=HEX"
	switch {
	case v.validator == "":
		err = sheaf.Invalid.New(redact(r.url) + " has neither ETag nor Last-Modified, so a change would go unnoticed").WithField("source").
			WithHint(hint)
	case v.unframed:
		err = sheaf.Invalid.New(redact(r.url) +
			" is sent without its length and without an end marker, so a truncated transfer would go unnoticed").WithField("source").
			WithHint(hint)
	}
	return v, err
}

// stat returns the entry for the resource r, listed as path.
func (s *baseSource) stat(ctx context.Context, r resource, path string) (sheaf.Entry, error) {
	v, err := s.probe(ctx, r)
	if err != nil {
		return sheaf.Entry{}, err
	}
	if v.isSeekable() {
		return newEntry(r, v, path), nil
	}
	files, err := s.fetchToPack(ctx, r, v)
	if err != nil {
		return sheaf.Entry{}, err
	}
	e, err := files.Stat(ctx, singleMember)
	e.Path = path
	return e, errors.Join(err, files.Close())
}

// newEntry returns the entry of a file that supports range requests.
func newEntry(r resource, v version, path string) sheaf.Entry {
	e := sheaf.Entry{Path: path, Kind: sheaf.EntryFile, Size: v.size, Tag: cmp.Or(r.digest, v.tag())}
	if r.digest == "" {
		e.Stamp = source.Stamp(r.url.String()) // a list may name another URL under the same path
	}
	return e
}

// open opens the resource r, listed as path. A file that supports range requests is not transferred before the first
// read.
func (s *baseSource) open(ctx context.Context, r resource, path, identity string) (source.File, error) {
	v, err := s.probe(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("open %q: %w", path, err)
	}
	var f source.File
	if v.isSeekable() {
		ranged := s.client.newFile(ctx, r.url, v, newEntry(r, v, path))
		if r.digest != "" {
			ranged.hash = sha256.New()
		}
		f = ranged
	} else if f, err = s.openFetched(ctx, r, v, path); err != nil {
		return nil, fmt.Errorf("open %q: %w", path, err)
	}
	if got := f.Entry().Tag; identity != "" && identity != got {
		return nil, errors.Join(fmt.Errorf("open %q: %w", path, replacedError(r.url, identity, got)), f.Close())
	}
	return f, nil
}

func (s *baseSource) openFetched(ctx context.Context, r resource, v version, path string) (source.File, error) {
	files, err := s.fetchToPack(ctx, r, v)
	if err != nil {
		return nil, err
	}
	f, err := files.Open(ctx, singleMember, "")
	if err = errors.Join(err, files.Close()); err != nil { // the open file still holds the pack
		return nil, err
	}
	e := f.Entry()
	e.Path = path
	return fetchedFile{f, e}, nil
}

// file is an open file. It resumes interrupted transfers.
type file struct {
	*httpio.Reader
	client   *client
	ctx      context.Context // of Open, since Read has none
	url      *url.URL
	version  version
	entry    sheaf.Entry
	hash     hash.Hash // of the bytes read so far, from the beginning; nil without a digest
	verified bool      // the whole file was read and has the right digest
}

func (c *client) newFile(ctx context.Context, u *url.URL, v version, e sheaf.Entry) *file {
	f := &file{client: c, ctx: ctx, url: u, version: v, entry: e}
	f.Reader = httpio.NewReader(ctx, f, e.Size)
	return f
}

// Entry returns the entry as it was when the file was opened.
func (f *file) Entry() sheaf.Entry { return f.entry }

// Ranges reports whether the server sends parts of the file. Otherwise it sends the whole file for each part.
func (f *file) Ranges() bool { return f.version.ranges }

// Host returns nil: the file is remote.
func (*file) Host() *os.File { return nil }

// Read reads the next bytes, and verifies the digest at the end.
func (f *file) Read(p []byte) (int, error) {
	n, err := f.Reader.Read(p)
	if f.hash == nil {
		return n, err
	}
	f.hash.Write(p[:n])
	if errors.Is(err, io.EOF) {
		if sum := hashIdentity(f.hash); sum != f.entry.Tag {
			return n, digestMismatchError(f.url, sum, f.entry.Tag)
		}
		f.verified = true
	}
	return n, err
}

// GetRange implements [httpio.Remote].
func (f *file) GetRange(from, to int64, sequential bool) (io.ReadCloser, error) {
	want := f.version
	if sequential {
		want = f.sequentialVersion()
	}
	body, got, err := f.client.getRange(f.ctx, f.url, want, from, to)
	if err != nil {
		return nil, fmt.Errorf("read %q: %w", f.entry.Path, err)
	}
	if sequential && f.version.fromIdentity {
		f.version = got
	}
	return body, nil
}

// WrapError implements [httpio.Remote].
func (f *file) WrapError(offset int64, err error) error {
	return fmt.Errorf("at byte %d: %w", offset, wrapError(f.url, err))
}

// sequentialVersion returns the version that responses must match during a sequential read.
func (f *file) sequentialVersion() version {
	if f.hash != nil { // the digest decides
		return f.version.forResource(resource{digest: f.entry.Tag})
	}
	return f.version
}

// Check verifies with the server that the file is unchanged, unless the digest has already proved it.
func (f *file) Check() error {
	if f.verified {
		return nil
	}
	current, err := f.client.probe(f.ctx, f.url)
	if err != nil && sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	if err != nil || !f.sequentialVersion().matches(current) {
		return fmt.Errorf("%q: %w", f.entry.Path, replacedError(f.url, f.version.tag(), current.tag()))
	}
	return nil
}

// fileSource is a source of one file.
type fileSource struct{ *baseSource }

func (s *fileSource) index(ctx context.Context) (*source.Index, error) {
	e, err := s.stat(ctx, s.resource, s.resource.name)
	if err != nil {
		return nil, err
	}
	return source.NewIndex([]sheaf.Entry{e})
}

// List lists the file.
func (s *fileSource) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	x, err := s.index(ctx)
	if err != nil {
		return err
	}
	return x.List(ctx, scope, yield)
}

// Stat returns the file's entry.
func (s *fileSource) Stat(ctx context.Context, path string) (sheaf.Entry, error) {
	if err := s.checkPath(path); err != nil {
		return sheaf.Entry{}, err
	}
	return s.stat(ctx, s.resource, path)
}

// Open opens the file.
func (s *fileSource) Open(ctx context.Context, path, identity string) (source.File, error) {
	if err := s.checkPath(path); err != nil {
		return nil, err
	}
	return s.open(ctx, s.resource, path, identity)
}

func (s *fileSource) checkPath(path string) error {
	if err := source.CheckPath(path); err != nil {
		return err
	}
	if path != s.resource.name {
		return sheaf.NotFound.Errorf("%q is not in the source, which is the one file %q", path, s.resource.name).WithField("source")
	}
	return nil
}
