package publish

import (
	"context"
	"io"
	"io/fs"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

// Object is a file to write.
type Object struct {
	Name     string // relative to the destination, "/"-separated, clean
	Size     int64
	Mode     fs.FileMode // permissions, if the destination supports them
	Modified time.Time   // modification time, if the destination supports it; zero is the time of writing
	Link     string      // target of a symbolic link; destinations without links do not write it
}

// Destination is a bucket or directory that results are published to. Its methods may be called concurrently. They retry temporary failures
// themselves, so callers need not.
type Destination interface {
	// Put writes a whole object and replaces an existing one. It calls open for the content, once for each attempt. The
	// object is durable after Sync.
	Put(ctx context.Context, o Object, open func() (io.ReadCloser, error)) error

	// Get reads a small object and its version for Replace. A missing object is NotFound.
	Get(ctx context.Context, name string) (data []byte, version string, err error)

	// Replace writes a small object durably if the current one has the given version; "" means that none exists.
	// Otherwise it writes nothing and returns ErrVersionMismatch.
	Replace(ctx context.Context, name string, data []byte, version string) error

	// Clear deletes the objects and aborts the unfinished uploads below a directory, except those for which keep
	// returns true. whole is false for unfinished uploads.
	Clear(ctx context.Context, dir string, keep func(name string, complete bool) bool) error

	// MaxName returns the length limit of object names in bytes.
	MaxName() int

	// Sync makes all written objects durable.
	Sync(ctx context.Context) error

	// Close releases the destination.
	Close() error
}

// ErrVersionMismatch is returned by Replace if the current object has another version.
var ErrVersionMismatch = bucket.ErrVersionMismatch

const (
	// maxSmall is the largest object that Get reads: a manifest, whose parameters have fitted into a log entry of 1 MiB.
	maxSmall = 2 << 20
	// largeObject is the size above which only a few objects are written concurrently.
	largeObject = 1 << 20
	// replaceBackoff is the delay after another writer has first replaced a manifest. It doubles each time.
	replaceBackoff = 30 * time.Millisecond
)

// Config describes where this machine may write.
type Config struct {
	Dirs    []string // for file:// URLs, absolute; "/" allows any
	Buckets []s3.Bucket

	// CheckPath, if set, returns an error if a path in one of Dirs, with links resolved, is not offered.
	CheckPath func(dir, path string) error
	// PerNamespace, if set, returns the part that the jobs of a namespace may use.
	PerNamespace func(namespace string) Config
}

// For returns the configuration for the jobs of a namespace.
func (c Config) For(namespace string) Config {
	if c.PerNamespace == nil {
		return c
	}
	return c.PerNamespace(namespace)
}

// Open opens the destination at a URL.
func (c Config) Open(rawURL string) (Destination, error) {
	scheme, _, _ := strings.Cut(rawURL, "://")
	switch scheme {
	case s3.Amazon, s3.Google:
		prefix, err := bucket.Open(c.Buckets, rawURL)
		if err != nil {
			return nil, err
		}
		prefix.Field = "publish.to"
		return bucketDestination{prefix}, nil
	case "file", "car":
		u, err := url.Parse(rawURL)
		if err != nil || u.Host != "" && u.Host != "localhost" || !path.IsAbs(u.Path) {
			return nil, sheaf.Invalid.Errorf("%q names no directory", rawURL).WithField("publish.to").
				WithHint("write " + scheme + ":///DIRECTORY")
		}
		return c.openDir(path.Clean(u.Path), scheme == "car")
	}
	return nil, sheaf.Unsupported.Errorf("results cannot be published to %q", rawURL).WithField("publish.to").
		WithHint("write s3://BUCKET/PREFIX, file:///DIRECTORY or car:///DIRECTORY")
}
