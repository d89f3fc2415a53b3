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
	// maxAttempts limits the attempts at a whole operation, in addition to the retries of each request.
	maxAttempts = 5
	// baseBackoff is the delay after the first attempt; it doubles after each further one.
	baseBackoff = 250 * time.Millisecond
)

// bucketDestination is a prefix in a bucket.
type bucketDestination struct {
	client *s3.Client
	bucket string
	prefix string // ends in a slash, or is empty
}

// MaxName returns the length limit of S3 keys, less the prefix.
func (b *bucketDestination) MaxName() int { return sheaf.MaxKeyLen - len(b.prefix) }

// Permissions for publishing.
const (
	permRead        = "s3:GetObject and s3:ListBucket" // without the second, S3 returns 403 for a missing object
	permWrite       = "s3:PutObject"
	permList        = "s3:ListBucket"
	permDelete      = "s3:DeleteObject"
	permListUploads = "s3:ListBucketMultipartUploads"
	permAbortUpload = "s3:AbortMultipartUpload"
)

// permissionError is the error of a request that needs a different permission from the rest of its step.
type permissionError struct {
	error
	permission string
}

// retry repeats an operation until it succeeds, fails permanently, or runs out of attempts. permission is the one that it needs.
func (b *bucketDestination) retry(ctx context.Context, step, permission string, do func() error) error {
	backoff := baseBackoff
	for attempt := 1; ; attempt++ {
		err := b.classify(step, permission, do())
		if err == nil || attempt == maxAttempts || ctx.Err() != nil || sheaf.ClassOf(err) != sheaf.Unavailable {
			return err
		}
		if wait.Sleep(ctx, backoff/2+rand.N(backoff)) != nil {
			return err
		}
		backoff *= 2
	}
}

// Get reads an object.
func (b *bucketDestination) Get(ctx context.Context, name string) (data []byte, version string, err error) {
	err = b.retry(ctx, "read "+name, permRead, func() error {
		body, info, header, err := minio.Core{Client: b.client.Client}.GetObject(ctx, b.bucket, b.prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		data, err = readSmall(body)
		version = b.client.Version(info, header)
		return err
	})
	return data, version, err
}

// Replace sends a conditional PUT. If the service does not support conditions, Replace sends a plain one, right after
// checking the current version.
func (b *bucketDestination) Replace(ctx context.Context, name string, data []byte, version string) error {
	conditional := true
	return b.retry(ctx, "write "+name, permWrite, func() error {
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

// Clear deletes objects a page at a time, and aborts unfinished uploads.
func (b *bucketDestination) Clear(ctx context.Context, dir string, keep func(string, bool) bool) error {
	return b.retry(ctx, "clear "+dir, permDelete, func() error {
		listing, cancel := context.WithCancel(ctx)
		defer cancel()
		toDelete := make(chan minio.ObjectInfo)
		listed := make(chan error, 1)
		go func() {
			defer close(toDelete)
			for o := range b.client.ListObjects(listing, b.bucket,
				minio.ListObjectsOptions{Prefix: b.prefix + dir + "/", Recursive: true}) {
				if o.Err != nil {
					listed <- permissionError{o.Err, permList}
					return
				}
				if keep(strings.TrimPrefix(o.Key, b.prefix), true) {
					continue
				}
				select {
				case toDelete <- o:
				case <-listing.Done():
					listed <- listing.Err()
					return
				}
			}
			listed <- nil
		}()
		var firstErr error
		for r := range b.client.RemoveObjects(ctx, b.bucket, toDelete, minio.RemoveObjectsOptions{}) {
			if firstErr == nil && minio.ToErrorResponse(r.Err).Code != minio.NoSuchKey {
				firstErr = r.Err
			}
		}
		cancel()
		if err := <-listed; firstErr == nil {
			firstErr = err
		}
		if firstErr != nil {
			return firstErr
		}
		return b.abortUploads(ctx, dir, keep)
	})
}

// abortUploads aborts unfinished multipart uploads.
func (b *bucketDestination) abortUploads(ctx context.Context, dir string, keep func(string, bool) bool) error {
	core := minio.Core{Client: b.client.Client}
	for u := range b.client.ListIncompleteUploads(ctx, b.bucket, b.prefix+dir+"/", true) {
		switch {
		case u.Err != nil && minio.ToErrorResponse(u.Err).Code == minio.NoSuchUpload:
			return nil // some services return this if there are none
		case u.Err != nil:
			return permissionError{u.Err, permListUploads}
		case keep(strings.TrimPrefix(u.Key, b.prefix), false):
			continue
		}
		if err := core.AbortMultipartUpload(ctx, b.bucket, u.Key, u.UploadID); err != nil &&
			minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
			return permissionError{err, permAbortUpload}
		}
	}
	return nil
}

// Sync does nothing: a successful upload is durable.
func (*bucketDestination) Sync(context.Context) error { return nil }

// Close does nothing: connections belong to the process.
func (*bucketDestination) Close() error { return nil }

// classify adds a class, the failed step and a remedy to a service's error.
func (b *bucketDestination) classify(step, permission string, err error) error {
	var r *readError
	var sheafErr *sheaf.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &r):
		return r.error
	case errors.Is(err, ErrVersionMismatch), errors.As(err, &sheafErr), errors.Is(err, context.Canceled),
		errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%s: %w", step, err)
	}
	if permErr, ok := errors.AsType[permissionError](err); ok {
		err, permission = permErr.error, permErr.permission
	}
	e := b.client.WrapError("publish.to", step+" in s3://"+b.bucket+"/"+b.prefix, permission, err)
	switch x := minio.ToErrorResponse(err); {
	case x.Code == minio.NoSuchBucket: // NotFound means a missing object
		e.Class = sheaf.Invalid
	case e.Class == sheaf.Unavailable && (x.StatusCode == http.StatusBadRequest || x.StatusCode == http.StatusMethodNotAllowed) &&
		!isTransient(x.Code):
		e.Class, e.Hint = sheaf.Invalid, "check what the service allows"
	}
	return e
}

// isTransient reports whether a request that failed with 400 may succeed when retried.
func isTransient(code string) bool {
	switch code {
	case "RequestTimeout", "SlowDown", minio.BadDigest, minio.IncompleteBody, minio.XAmzContentSHA256Mismatch:
		return true
	}
	return false
}
