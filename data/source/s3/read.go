package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

// Open opens an object in the version with the given identity. It transfers nothing before the first read.
func (s *bucketSource) Open(ctx context.Context, rel, identity string) (source.File, error) {
	e, err := s.Stat(ctx, rel)
	if err != nil && (identity == "" || sheaf.ClassOf(err) != sheaf.NotFound) {
		return nil, err
	}
	if identity == "" && e.Kind != sheaf.EntryFile {
		return nil, sheaf.Invalid.Errorf("open %q: it is a directory, not a file", rel).WithField("source")
	}
	key := s.prefix + rel
	if identity == "" || identity == e.Tag {
		return s.newObject(ctx, key, s.version, e), nil
	}
	listedEntry, version, verr := s.findVersion(ctx, rel, key, identity)
	switch {
	case verr != nil:
		return nil, verr
	case version != "":
		return s.newObject(ctx, key, version, listedEntry), nil
	case err != nil:
		return nil, err
	case e.Kind != sheaf.EntryFile:
		return nil, replacedError(fmt.Sprintf("open %q: it was %s and is a directory", rel, identity))
	}
	return nil, replacedError(fmt.Sprintf("open %q: it was %s and is %s", rel, identity, e.Tag))
}

// object is an open object. It resumes interrupted transfers.
type object struct {
	*httpio.Reader
	s     *bucketSource
	ctx   context.Context // of Open, since Read has none
	key   string
	entry sheaf.Entry

	ignoresRanges *atomic.Bool // a response had more than was requested

	mu      sync.Mutex
	version string // the version to read; "" is the current one while it is unchanged. Guarded by mu
}

func (s *bucketSource) newObject(ctx context.Context, key, version string, e sheaf.Entry) *object {
	o := &object{s: s, ctx: ctx, key: key, entry: e, version: version, ignoresRanges: new(atomic.Bool)}
	o.Reader = httpio.NewReader(ctx, o, e.Size)
	return o
}

// Entry returns the entry as it was when the object was opened.
func (o *object) Entry() sheaf.Entry { return o.entry }

// Host returns nil: the object is remote.
func (*object) Host() *os.File { return nil }

// Section returns a reader of the bytes from..to-1, with requests of its own.
func (o *object) Section(ctx context.Context, from, to int64) io.ReadCloser {
	o.mu.Lock()
	defer o.mu.Unlock()
	return httpio.NewSection(ctx, &object{s: o.s, ctx: ctx, key: o.key, entry: o.entry, version: o.version, ignoresRanges: o.ignoresRanges},
		from, to)
}

// IgnoresRanges reports whether the service has answered the request for a section with more than that.
func (o *object) IgnoresRanges() bool { return o.ignoresRanges.Load() }

// GetRange implements [httpio.Remote]. If the object was replaced or deleted, it switches to
// its old version, if the bucket has one.
func (o *object) GetRange(from, to int64, _ bool) (io.ReadCloser, error) {
	o.mu.Lock()
	version := o.version
	o.mu.Unlock()
	body, err := o.get(version, from, to)
	if err == nil || version != "" || !errors.Is(err, source.ErrChanged) && sheaf.ClassOf(err) != sheaf.NotFound {
		return body, err
	}
	_, version, verr := o.s.findVersion(o.ctx, o.entry.Path, o.key, o.entry.Tag)
	if verr != nil {
		return nil, verr
	}
	if version == "" {
		return nil, err
	}
	o.mu.Lock()
	o.version = version
	o.mu.Unlock()
	return o.get(version, from, to)
}

// get requests the bytes from..to-1 of a version; "" is the current one. It fails if the object is not the opened
// one.
func (o *object) get(version string, from, to int64) (io.ReadCloser, error) {
	opts := o.s.options(version)
	tag, ok := parseETag(o.entry.Tag)
	if !ok {
		return nil, fmt.Errorf("%q has the identity %q, which is invalid", o.entry.Path, o.entry.Tag)
	}
	if err := opts.SetMatchETag(tag); err != nil {
		return nil, err
	}
	if err := opts.SetRange(from, to-1); err != nil {
		return nil, err
	}
	body, info, header, err := minio.Core{Client: o.s.client.Client}.GetObject(o.ctx, o.s.bucket, o.key, opts)
	if err != nil {
		permission := readPermission
		if version != "" {
			permission = "s3:GetObjectVersion"
		}
		return nil, o.s.wrapError(fmt.Sprintf("read %q", o.entry.Path), permission, err)
	}
	if info.ETag != tag { // the service ignores If-Match
		_ = body.Close()
		return nil, replacedError(fmt.Sprintf("%q was replaced while it was read", o.entry.Path))
	}
	if info.Size > to-from || info.Size < 0 && header.Get("Content-Range") == "" {
		o.ignoresRanges.Store(true)
	}
	body, err = httpio.ExtractRange(body, header, info.Size, from, to, o.entry.Size)
	if err != nil {
		return nil, fmt.Errorf("read %q: %w", o.entry.Path, err)
	}
	return body, nil
}

// WrapError implements [httpio.Remote].
func (o *object) WrapError(offset int64, err error) error {
	return o.s.wrapError(fmt.Sprintf("read %q at byte %d", o.entry.Path, offset), readPermission, err)
}

// Check verifies with the service that the object is unchanged. Object versions never change.
func (o *object) Check() error {
	o.mu.Lock()
	version := o.version
	o.mu.Unlock()
	if version != "" {
		return nil
	}
	now, err := o.s.Stat(o.ctx, o.entry.Path)
	if err == nil && now.Tag == o.entry.Tag || err != nil && sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	_, version, err = o.s.findVersion(o.ctx, o.entry.Path, o.key, o.entry.Tag)
	if err != nil || version != "" {
		return err
	}
	return replacedError(fmt.Sprintf("%q was replaced while it was read", o.entry.Path))
}
