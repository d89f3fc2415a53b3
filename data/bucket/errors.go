package bucket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxAttempts limits the attempts at a whole operation, in addition to the retries of each request.
	maxAttempts = 5
	// baseBackoff is the delay after the first attempt; it doubles after each further one.
	baseBackoff = 250 * time.Millisecond
)

// The permissions that errors name.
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
func (b *Prefix) retry(ctx context.Context, step, permission string, do func() error) error {
	for attempt := 1; ; attempt++ {
		err := b.classify(step, permission, do())
		timeout, isNetwork := errors.AsType[net.Error](err)
		isSilent := isNetwork && timeout.Timeout() // the library has waited for each of its own attempts
		if err == nil || attempt == maxAttempts || isSilent || ctx.Err() != nil || sheaf.ClassOf(err) != sheaf.Unavailable {
			return err
		}
		if wait.Sleep(ctx, wait.Jitter(wait.Backoff(baseBackoff, time.Minute, attempt-1))) != nil {
			return err
		}
	}
}

// classify adds a class, the failed step and a remedy to a service's error.
func (b *Prefix) classify(step, permission string, err error) error {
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
	e := b.client.WrapError(b.Field, step+" in "+b.URL(""), permission, err)
	switch x := minio.ToErrorResponse(err); {
	case x.Code == minio.NoSuchBucket: // NotFound means a missing object
		e.Class = sheaf.Invalid
	case e.Class == sheaf.Unavailable && slices.Contains(rejections, x.StatusCode) && !isTransient(x.Code):
		e.Class, e.Hint = sheaf.Invalid, "check what the service allows"
	}
	return e
}

// rejections are the status codes with which a service rejects a request itself, and not its sender.
var rejections = []int{http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusConflict}

// isTransient reports whether a request that was rejected may succeed when retried.
func isTransient(code string) bool {
	switch code {
	case "RequestTimeout", "SlowDown", "OperationAborted", minio.BadDigest, minio.IncompleteBody, minio.XAmzContentSHA256Mismatch:
		return true
	}
	return false
}

// ConcernsOneObject reports whether an error of Put says nothing about other objects: the service or Sheaf rejects that one, or its file
// cannot be read.
func ConcernsOneObject(err error) bool {
	if _, isOfFile := errors.AsType[*fs.PathError](err); isOfFile {
		return true
	}
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return sheaf.ClassOf(err) == sheaf.Invalid && response.Code != minio.NoSuchBucket
}
