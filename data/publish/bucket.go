package publish

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// tries is how many times a whole operation is tried, in addition to the retries of each request.
	tries = 5
	// firstPause is the pause after the first try; it doubles after each further one.
	firstPause = 250 * time.Millisecond
)

// bucketPlace is a prefix in a bucket.
type bucketPlace struct {
	client *s3.Client
	bucket string
	prefix string // ends in a slash, or is empty
}

// MaxName returns the length limit of S3 keys, less the prefix.
func (b *bucketPlace) MaxName() int { return sheaf.MaxKeyLen - len(b.prefix) }

// Permissions for publishing.
const (
	mayRead   = "s3:GetObject and s3:ListBucket" // without the second, S3 answers 403 for a missing object
	mayWrite  = "s3:PutObject"
	mayList   = "s3:ListBucket"
	mayDelete = "s3:DeleteObject"
	mayFind   = "s3:ListBucketMultipartUploads"
	mayEnd    = "s3:AbortMultipartUpload"
)

// request is the error of a request that needs a different permission from the rest of its step.
type request struct {
	error
	right string
}

// again retries an operation until it succeeds, fails permanently, or was tried often enough. right is the permission
// that it needs.
func (b *bucketPlace) again(ctx context.Context, step, right string, do func() error) error {
	pause := firstPause
	for try := 1; ; try++ {
		err := b.failed(step, right, do())
		if err == nil || try == tries || ctx.Err() != nil || sheaf.ClassOf(err) != sheaf.Unavailable {
			return err
		}
		if wait.Sleep(ctx, pause/2+rand.N(pause)) != nil {
			return err
		}
		pause *= 2
	}
}

// Get reads an object.
func (b *bucketPlace) Get(ctx context.Context, name string) (data []byte, version string, err error) {
	err = b.again(ctx, "read "+name, mayRead, func() error {
		body, info, header, err := minio.Core{Client: b.client.Client}.GetObject(ctx, b.bucket, b.prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		data, err = small(body)
		version = b.client.Version(info, header)
		return err
	})
	return data, version, err
}

// Replace sends a conditional PUT. If the service does not support conditions, Replace sends a plain one, right after
// checking the current version.
func (b *bucketPlace) Replace(ctx context.Context, name string, data []byte, version string) error {
	conditional := true
	return b.again(ctx, "write "+name, mayWrite, func() error {
		opts := b.client.PutOptions("application/json")
		if conditional && version == "" {
			opts.SetMatchETagExcept("*")
		} else if conditional {
			opts.SetMatchETag(version)
		}
		err := b.putWhole(ctx, name, data, opts)
		switch r := minio.ToErrorResponse(err); {
		case err == nil:
			return nil
		case r.StatusCode == http.StatusPreconditionFailed || r.Code == "PreconditionFailed":
			return ErrStands
		case r.StatusCode == http.StatusConflict: // a concurrent writer won
			return sheaf.Unavailable.New("write " + name).WithCause(err)
		case r.StatusCode == http.StatusNotImplemented || r.Code == "NotImplemented":
			conditional = false
			return sheaf.Unavailable.New("write " + name).WithCause(err)
		}
		return err
	})
}

// Clear deletes objects a page at a time, and aborts unfinished uploads.
func (b *bucketPlace) Clear(ctx context.Context, dir string, keep func(string, bool) bool) error {
	return b.again(ctx, "clear "+dir, mayDelete, func() error {
		listing, cancel := context.WithCancel(ctx)
		defer cancel()
		doomed := make(chan minio.ObjectInfo)
		listed := make(chan error, 1)
		go func() {
			defer close(doomed)
			for o := range b.client.ListObjects(listing, b.bucket,
				minio.ListObjectsOptions{Prefix: b.prefix + dir + "/", Recursive: true}) {
				if o.Err != nil {
					listed <- request{o.Err, mayList}
					return
				}
				if keep(strings.TrimPrefix(o.Key, b.prefix), true) {
					continue
				}
				select {
				case doomed <- o:
				case <-listing.Done():
					listed <- listing.Err()
					return
				}
			}
			listed <- nil
		}()
		var failed error
		for r := range b.client.RemoveObjects(ctx, b.bucket, doomed, minio.RemoveObjectsOptions{}) {
			if failed == nil && minio.ToErrorResponse(r.Err).Code != minio.NoSuchKey {
				failed = r.Err
			}
		}
		cancel()
		if err := <-listed; failed == nil {
			failed = err
		}
		if failed != nil {
			return failed
		}
		return b.endUploads(ctx, dir, keep)
	})
}

// endUploads aborts unfinished multipart uploads.
func (b *bucketPlace) endUploads(ctx context.Context, dir string, keep func(string, bool) bool) error {
	core := minio.Core{Client: b.client.Client}
	for u := range b.client.ListIncompleteUploads(ctx, b.bucket, b.prefix+dir+"/", true) {
		switch {
		case u.Err != nil && minio.ToErrorResponse(u.Err).Code == minio.NoSuchUpload:
			return nil // some services return this if there are none
		case u.Err != nil:
			return request{u.Err, mayFind}
		case keep(strings.TrimPrefix(u.Key, b.prefix), false):
			continue
		}
		if err := core.AbortMultipartUpload(ctx, b.bucket, u.Key, u.UploadID); err != nil &&
			minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
			return request{err, mayEnd}
		}
	}
	return nil
}

// Sync does nothing: a successful upload is durable.
func (*bucketPlace) Sync(context.Context) error { return nil }

// Close does nothing: connections belong to the process.
func (*bucketPlace) Close() error { return nil }

// failed adds a class, the failed step and a remedy to a service's error.
func (b *bucketPlace) failed(step, right string, err error) error {
	var r *reading
	var own *sheaf.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &r):
		return r.error
	case errors.Is(err, ErrStands), errors.As(err, &own), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%s: %w", step, err)
	}
	if of, ok := errors.AsType[request](err); ok {
		err, right = of.error, of.right
	}
	e := b.client.Fault("publish.to", step+" in s3://"+b.bucket+"/"+b.prefix, right, err)
	switch x := minio.ToErrorResponse(err); {
	case x.Code == minio.NoSuchBucket: // NotFound means a missing object
		e.Class = sheaf.Invalid
	case e.Class == sheaf.Unavailable && (x.StatusCode == http.StatusBadRequest || x.StatusCode == http.StatusMethodNotAllowed) &&
		!passing(x.Code):
		e.Class, e.Hint = sheaf.Invalid, "check what the service allows"
	}
	return e
}

// passing reports whether a request that failed with 400 may succeed when repeated.
func passing(code string) bool {
	switch code {
	case "RequestTimeout", "SlowDown", minio.BadDigest, minio.IncompleteBody, minio.XAmzContentSHA256Mismatch:
		return true
	}
	return false
}
