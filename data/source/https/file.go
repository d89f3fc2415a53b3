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
	"github.com/sheaf-run/agent/sheaf"
)

// maxBreaks is how many times in a row a transfer may break without progress before it fails.
const maxBreaks = 5

// known requests the version of a file or archive. The resource needs a digest if a change or a truncated transfer
// would go unnoticed.
func (s *site) known(ctx context.Context, r resource) (version, error) {
	v, err := s.web.look(ctx, r.url)
	if err != nil || r.digest != "" {
		return v, err
	}
	const hint = "add its digest: …#sha256=HEX"
	switch {
	case v.validator == "":
		err = sheaf.Invalid.New(plain(r.url) + " has neither ETag nor Last-Modified, so a change would go unnoticed").WithField("source").
			WithHint(hint)
	case v.unending:
		err = sheaf.Invalid.New(plain(r.url) +
			" is sent without its length and without an end marker, so a truncated transfer would go unnoticed").WithField("source").
			WithHint(hint)
	}
	return v, err
}

// stat returns the entry for the resource r, listed as path.
func (s *site) stat(ctx context.Context, r resource, path string) (sheaf.Entry, error) {
	v, err := s.known(ctx, r)
	if err != nil {
		return sheaf.Entry{}, err
	}
	if v.whole() {
		return entryOf(r, v, path), nil
	}
	files, err := s.fetched(ctx, r, v)
	if err != nil {
		return sheaf.Entry{}, err
	}
	e, err := files.Stat(ctx, one)
	e.Path = path
	return e, errors.Join(err, files.Close())
}

// entryOf returns the entry of a file that supports range requests.
func entryOf(r resource, v version, path string) sheaf.Entry {
	e := sheaf.Entry{Path: path, Kind: sheaf.EntryFile, Size: v.size, Tag: cmp.Or(r.digest, v.tag())}
	if r.digest == "" {
		e.Stamp = source.Stamp(r.url.String()) // a list may name another URL under the same path
	}
	return e
}

// open opens the resource r, listed as path. A file that supports range requests is not transferred before the first
// read.
func (s *site) open(ctx context.Context, r resource, path, identity string) (source.File, error) {
	v, err := s.known(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("open %q: %w", path, err)
	}
	var f source.File
	if v.whole() {
		direct := &file{web: s.web, ctx: ctx, url: r.url, version: v, entry: entryOf(r, v, path)}
		if r.digest != "" {
			direct.hash = sha256.New()
		}
		f = direct
	} else if f, err = s.openFetched(ctx, r, v, path); err != nil {
		return nil, fmt.Errorf("open %q: %w", path, err)
	}
	if is := f.Entry().Tag; identity != "" && identity != is {
		return nil, errors.Join(fmt.Errorf("open %q: %w", path, replaced(r.url, identity, is)), f.Close())
	}
	return f, nil
}

func (s *site) openFetched(ctx context.Context, r resource, v version, path string) (source.File, error) {
	files, err := s.fetched(ctx, r, v)
	if err != nil {
		return nil, err
	}
	f, err := files.Open(ctx, one, "")
	if err = errors.Join(err, files.Close()); err != nil { // the open file still holds the pack
		return nil, err
	}
	e := f.Entry()
	e.Path = path
	return fetchedFile{f, e}, nil
}

// file is an open file. It resumes broken transfers.
type file struct {
	web     *web
	ctx     context.Context // of Open, since Read has none
	url     *url.URL
	version version
	entry   sheaf.Entry
	at      int64
	body    io.ReadCloser
	hash    hash.Hash // of the bytes read so far, from the beginning; nil without a digest
	sure    bool      // the whole file was read and has the right digest
}

// Entry returns the entry as it was when the file was opened.
func (f *file) Entry() sheaf.Entry { return f.entry }

// Ranges reports whether the server sends parts of the file. Otherwise it sends the whole file for each part.
func (f *file) Ranges() bool { return f.version.ranges }

// Host returns nil: the file is remote.
func (*file) Host() *os.File { return nil }

// Read reads the next bytes. It resumes a broken transfer where it stopped.
func (f *file) Read(p []byte) (int, error) {
	for breaks := 0; ; breaks++ {
		if err := f.ctx.Err(); err != nil { // much data may be buffered already
			return 0, err
		}
		if f.at >= f.entry.Size {
			f.drop()
			return 0, f.ended()
		}
		if f.body == nil {
			var err error
			var met version
			if f.body, met, err = f.web.from(f.ctx, f.url, f.read(), f.at, f.entry.Size); err != nil {
				return 0, fmt.Errorf("read %q: %w", f.entry.Path, err)
			}
			if f.version.listed {
				f.version = met
			}
		}
		n, err := f.body.Read(p[:min(int64(len(p)), f.entry.Size-f.at)])
		f.at += int64(n)
		if f.hash != nil {
			f.hash.Write(p[:n])
		}
		switch {
		case n > 0 || err == nil:
			if err != nil {
				f.drop()
			}
			return n, nil
		case breaks == maxBreaks || f.ctx.Err() != nil:
			return 0, f.broken(f.at, err)
		}
		f.drop()
	}
}

// read returns the version that responses must match during a sequential read.
func (f *file) read() version {
	if f.hash != nil { // the digest decides
		return f.version.of(resource{digest: f.entry.Tag})
	}
	return f.version
}

// ended compares the digest at the end of a sequential read.
func (f *file) ended() error {
	if f.hash == nil {
		return io.EOF
	}
	if sum := sumOf(f.hash); sum != f.entry.Tag {
		return otherDigest(f.url, sum, f.entry.Tag)
	}
	f.sure = true
	return io.EOF
}

func (f *file) broken(at int64, err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("at byte %d: %w", at, classed(f.url, err))
}

func (f *file) drop() {
	if f.body != nil {
		_ = f.body.Close() // it broke or is no longer needed
		f.body = nil
	}
}

// ReadAt reads a range with a separate request.
func (f *file) ReadAt(p []byte, off int64) (int, error) {
	end := min(off+int64(len(p)), f.entry.Size)
	if off < 0 || off >= end {
		if len(p) == 0 && off >= 0 {
			return 0, nil
		}
		return 0, io.EOF
	}
	n := 0
	for breaks := 0; int64(n) < end-off; breaks++ {
		body, _, err := f.web.from(f.ctx, f.url, f.version, off+int64(n), end)
		if err != nil {
			return n, fmt.Errorf("read %q: %w", f.entry.Path, err)
		}
		m, err := io.ReadFull(body, p[n:end-off])
		_ = body.Close()
		if n += m; m > 0 {
			breaks = 0
		}
		if int64(n) < end-off && (breaks == maxBreaks || f.ctx.Err() != nil) {
			return n, f.broken(off+int64(n), err)
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// Check asks the server whether the file is unchanged, unless the digest has already proved it.
func (f *file) Check() error {
	if f.sure {
		return nil
	}
	now, err := f.web.look(f.ctx, f.url)
	if err != nil && sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	if err != nil || !f.read().same(now) {
		return fmt.Errorf("%q: %w", f.entry.Path, replaced(f.url, f.version.tag(), now.tag()))
	}
	return nil
}

// Close ends the transfer.
func (f *file) Close() error {
	f.drop()
	return nil
}

// fileSource is a source of one file.
type fileSource struct{ *site }

func (s *fileSource) index(ctx context.Context) (*source.Index, error) {
	e, err := s.stat(ctx, s.asked, s.asked.name)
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
	if err := s.holds(path); err != nil {
		return sheaf.Entry{}, err
	}
	return s.stat(ctx, s.asked, path)
}

// Open opens the file.
func (s *fileSource) Open(ctx context.Context, path, identity string) (source.File, error) {
	if err := s.holds(path); err != nil {
		return nil, err
	}
	return s.open(ctx, s.asked, path, identity)
}

func (s *fileSource) holds(path string) error {
	if err := source.CheckPath(path); err != nil {
		return err
	}
	if path != s.asked.name {
		return sheaf.NotFound.Errorf("%q is not in the source, which is the one file %q", path, s.asked.name).WithField("source")
	}
	return nil
}
