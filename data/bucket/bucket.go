// Package bucket writes, lists and deletes the objects below a prefix of a bucket.
package bucket

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

// ErrVersionMismatch is returned by Replace if the current object has another version.
var ErrVersionMismatch = errors.New("another version exists there")

// Prefix is a directory of a bucket. Names are relative to it. Its methods may be called concurrently, and retry temporary failures.
type Prefix struct {
	// Field is the field of a job that errors refer to, if any.
	Field string

	client *s3.Client
	bucket string
	prefix string // ends in a slash, or is empty
}

// Open returns the prefix of a URL, by the first writable bucket block that matches it. It sends no request.
func Open(buckets []s3.Bucket, rawURL string) (*Prefix, error) {
	client, key, err := s3.Writable(buckets, rawURL)
	if err != nil {
		return nil, err
	}
	return &Prefix{client: client, bucket: client.Bucket, prefix: s3.Location{Key: key}.Dir().Key}, nil
}

// OpenAsUser is Open with the settings of the user's own tools.
func OpenAsUser(rawURL string) (*Prefix, error) {
	return OpenAny(s3.UserBuckets(), rawURL)
}

// OpenAny is Open by the first block that matches, whether or not it is writable.
func OpenAny(buckets []s3.Bucket, rawURL string) (*Prefix, error) {
	buckets = slices.Clone(buckets)
	for i := range buckets {
		buckets[i].Writable = true
	}
	return Open(buckets, rawURL)
}

func (b *Prefix) core() minio.Core { return minio.Core{Client: b.client.Client} }

// Encryption describes the encryption of its uploads. It is equal for equal settings.
func (b *Prefix) Encryption() string { return b.client.Encryption() }

// Sub returns a directory below the prefix.
func (b *Prefix) Sub(dir string) *Prefix {
	sub := *b
	sub.prefix += dir + "/"
	return &sub
}

// Location returns the bucket and the prefix.
func (b *Prefix) Location() s3.Location { return b.client.Location(b.prefix) }

// URL returns the URL of an object, for people.
func (b *Prefix) URL(name string) string { return b.Location().String() + name }

// MaxName returns the length limit of S3 keys, less the prefix.
func (b *Prefix) MaxName() int { return sheaf.MaxKeyLen - len(b.prefix) }

// List calls yield for each object, whatever its key.
func (b *Prefix) List(ctx context.Context, yield func(name, etag string, size int64)) error {
	return b.client.Objects(ctx, b.prefix, func(key, etag string, size int64) { yield(strings.TrimPrefix(key, b.prefix), etag, size) })
}

// Read calls read with the content of an object, once for each attempt, and returns its version for Replace. A missing object is NotFound.
func (b *Prefix) Read(ctx context.Context, name string, read func(io.Reader) error) (version string, err error) {
	err = b.retry(ctx, "read "+name, permRead, func() error {
		body, info, header, err := b.core().GetObject(ctx, b.bucket, b.prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		version = b.client.Version(info, header)
		return read(body)
	})
	return version, err
}

// Replace sends a conditional PUT. If the service does not support conditions, Replace sends a plain one, right after
// checking the current version.
func (b *Prefix) Replace(ctx context.Context, name string, data []byte, version string) error {
	conditional := true
	return b.retry(ctx, "write "+name, permWrite, func() error {
		opts := b.client.PutOptions("application/json")
		if conditional && version == "" {
			opts.SetMatchETagExcept("*")
		} else if conditional {
			opts.SetMatchETag(version)
		}
		_, err := b.putWhole(ctx, name, data, opts)
		switch r := minio.ToErrorResponse(err); {
		case err == nil:
			return nil
		case r.StatusCode == http.StatusPreconditionFailed || r.Code == "PreconditionFailed":
			return ErrVersionMismatch
		case r.StatusCode == http.StatusConflict: // a concurrent writer won
			return sheaf.Unavailable.New("write " + name).WithCause(err)
		case r.StatusCode == http.StatusNotImplemented || r.Code == "NotImplemented":
			conditional = false
			return sheaf.Unavailable.New("write " + name).WithCause(err)
		}
		return err
	})
}
