// Package outbucket manages a bucket as the -o of `agent run`. The command uploads the files of each task that has succeeded, and knows
// the objects from one listing.
package outbucket

import (
	"bytes"
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxDeletes is how many objects are deleted concurrently.
const maxDeletes = 64

// Bucket is the prefix of -o. Its methods may be called concurrently.
type Bucket struct {
	prefix *bucket.Prefix
	ctx    context.Context // of the command

	asideDir string // for the objects that uploads replace
	isListed atomic.Bool

	mu       sync.Mutex
	replaced phrase.Examples
	versions map[uint64]uint64 // by the hash of a name
	items    map[string]bool   // the objects that are items
}

// New returns a bucket that has not been listed. Its requests end with ctx, except for the uploads of a [Queue].
func New(ctx context.Context, prefix *bucket.Prefix) *Bucket {
	return &Bucket{prefix: prefix, ctx: ctx, asideDir: newAsideDir(), versions: map[uint64]uint64{}, items: map[string]bool{}}
}

// List finds the versions of all objects. progress gets their number.
func (b *Bucket) List(ctx context.Context, progress func(count int)) error {
	count := 0
	err := b.prefix.List(ctx, func(name, etag string, size int64) {
		b.note(name, etag, size)
		count++
		progress(count)
	})
	b.isListed.Store(err == nil)
	return err
}

func version(etag string, size int64) uint64 { return deps.Mix(xxh3.HashString(etag), uint64(size)) }

func (b *Bucket) note(name, etag string, size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.versions[xxh3.HashString(name)] = version(etag, size)
}

// URL returns the URL of an object, for people.
func (b *Bucket) URL(name string) string { return b.prefix.URL(name) }

// Version returns a hash of the ETag and the size of an object as it was listed or uploaded, or 0 if there is none.
func (b *Bucket) Version(name string) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.versions[xxh3.HashString(name)]
}

// Protect notes that an object is an item.
func (b *Bucket) Protect(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.items[name] = true
}

// IsItem reports whether Protect was called for an object.
func (b *Bucket) IsItem(name string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.items[name]
}

// Delete deletes the objects that still have their Version, and returns the others. It stops at the first error.
func (b *Bucket) Delete(names []string) (kept []string, err error) {
	gone := make([]bool, len(names))
	group, ctx := errgroup.WithContext(b.ctx)
	group.SetLimit(maxDeletes)
	for i := 0; i < len(names) && ctx.Err() == nil; i++ {
		group.Go(func() (err error) {
			gone[i], err = b.prefix.Delete(ctx, names[i], func(etag string, size int64) bool {
				return version(etag, size) == b.Version(names[i])
			})
			return err
		})
	}
	err = group.Wait()
	for i, name := range names {
		if !gone[i] {
			kept = append(kept, name)
		}
	}
	return kept, err
}

// Read returns the content of an object, or nil if there is none. It continues after Ctrl-C.
func (b *Bucket) Read(name string) (content []byte, err error) {
	_, err = b.prefix.Read(context.WithoutCancel(b.ctx), name, func(body io.Reader) (err error) {
		content, err = io.ReadAll(body)
		return err
	})
	if err != nil && sheaf.ClassOf(err) == sheaf.NotFound {
		return nil, nil
	}
	return content, err
}

// Write replaces an object of the run itself. It continues after Ctrl-C.
func (b *Bucket) Write(name string, content []byte) error {
	_, err := b.put(context.WithoutCancel(b.ctx), outdir.Sealed{}, outdir.File{Name: name, Size: int64(len(content))},
		func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil })
	return err
}

// put uploads a file of a task, and returns its ETag. open is nil if a node has sent the bytes.
func (b *Bucket) put(ctx context.Context, s outdir.Sealed, f outdir.File, open func() (io.ReadCloser, error)) (etag string, err error) {
	if err := b.protect(ctx, s, f, open); err != nil {
		return "", err
	}
	if open == nil {
		return f.Complete(ctx)
	}
	return b.prefix.Put(ctx, bucket.Object{Name: f.Name, Size: f.Size, Metadata: metadata(s), Open: open})
}
