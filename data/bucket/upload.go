package bucket

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"mime"
	"net/http/httptrace"
	"path"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// BinaryType is the Content-Type of an object about which nothing is known.
	BinaryType = "application/octet-stream"
	// probeName is the object that CheckWritable begins to upload.
	probeName = ".sheaf-write-test"
	// maxWholeBytes is the largest object that is sent in one request.
	maxWholeBytes = 16 << 20
	// abortTimeout limits the abort of an upload.
	abortTimeout = 10 * time.Second
)

// Object is an object to upload.
type Object struct {
	Name        string
	Size        int64
	ContentType string            // by default it follows from the extension, as with `aws s3 cp`
	Metadata    map[string]string // the user's, with keys as in HTTP headers
	// Open returns the content. It is called once for each attempt.
	Open func() (io.ReadCloser, error)
}

func (o Object) contentType() string {
	typeByName, _, _ := strings.Cut(mime.TypeByExtension(path.Ext(o.Name)), ";") // the charset is a guess
	return cmp.Or(o.ContentType, typeByName, BinaryType)
}

// bufferSize returns the memory that the upload of an object needs. It may borrow more.
func bufferSize(size int64) int64 {
	if size <= maxWholeBytes {
		return size
	}
	return (size/maxParts/minPartBytes + 1) * minPartBytes
}

// checkName returns an error if no object can have a name.
func (b *Prefix) checkName(name string) error {
	switch {
	case len(name) > b.MaxName():
		return sheaf.Invalid.Errorf("the key of %.60q in %.80s is %d bytes long", name, b.URL(""), len(b.prefix)+len(name)).
			WithField(b.Field).WithLimitf("%d bytes", sheaf.MaxKeyLen).WithHint("write below a shorter prefix")
	case !utf8.ValidString(name):
		return sheaf.Invalid.Errorf("%q cannot be a key in %s: it is not UTF-8", name, b.URL("")).WithField(b.Field).
			WithHint("rename the file")
	}
	return nil
}

// CheckWritable returns an error unless objects can be written. It starts a multipart upload and aborts it, so no object appears.
func (b *Prefix) CheckWritable(ctx context.Context) error {
	core, key := b.core(), b.prefix+probeName
	var unanswered error // the library has repeated that request, and the user waits
	counted, requests := countRequests(ctx)
	err := b.retry(ctx, "write objects", permWrite, func() error {
		upload, err := core.NewMultipartUpload(counted, b.bucket, key, b.client.PutOptions(BinaryType))
		if err == nil {
			b.abort(ctx, key, upload)
		} else if minio.ToErrorResponse(err).StatusCode == 0 {
			unanswered, err = err, nil
		}
		return err
	})
	err = cmp.Or(err, b.classify("write objects", permWrite, unanswered))
	if err == nil && requests.Load() > 1 { // a lost reply may have had the ID of another upload
		b.sweepProbes(ctx)
	}
	return err
}

// countRequests returns a context that counts its requests, including those that the library repeats.
func countRequests(ctx context.Context) (context.Context, *atomic.Int32) {
	requests := new(atomic.Int32)
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { requests.Add(1) }}), requests
}

// Put uploads an object, a large one in parts, and returns its ETag. It appears whole, and replaces one of the same name.
func (b *Prefix) Put(ctx context.Context, o Object) (etag string, err error) {
	if err := b.checkName(o.Name); err != nil {
		return "", err
	}
	err = b.retry(ctx, "write "+o.Name, permWrite, func() error {
		body, err := o.Open()
		if err != nil {
			return &readError{err}
		}
		defer body.Close()
		opts := b.client.PutOptions(o.contentType())
		opts.UserMetadata = o.Metadata
		if o.Size > maxWholeBytes {
			etag, err = b.putParts(ctx, o, body, opts)
			return err
		}
		data := make([]byte, o.Size)
		if _, err := io.ReadFull(body, data); err != nil {
			return &readError{err}
		}
		if err := expectEOF(body); err != nil {
			return err
		}
		etag, err = b.putWhole(ctx, o.Name, data, opts)
		return err
	})
	return etag, err
}

// expectEOF checks that the body ends here. Reading to the end also verifies its last bytes.
func expectEOF(body io.Reader) error {
	if _, err := io.ReadFull(body, make([]byte, 1)); !errors.Is(err, io.EOF) {
		return &readError{errors.Join(err, errors.New("it is longer than expected"))}
	}
	return nil
}

// putWhole uploads an object in one request.
func (b *Prefix) putWhole(ctx context.Context, name string, data []byte, opts minio.PutObjectOptions) (etag string, err error) {
	core := b.core()
	info, err := core.PutObject(ctx, b.bucket, b.prefix+name, bytes.NewReader(data), int64(len(data)), b.checksum(data), "", opts)
	return info.ETag, err
}

// abort aborts a multipart upload, and reports whether it is gone. Otherwise that is left to Clear, or to a lifecycle rule.
func (b *Prefix) abort(ctx context.Context, key, upload string) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	err := b.core().AbortMultipartUpload(ctx, b.bucket, key, upload)
	return err == nil || isNoSuchUpload(err)
}

// checksum returns the Content-MD5 of an upload, which buckets with Object Lock require. Amazon's directory buckets
// support neither.
func (b *Prefix) checksum(data []byte) string {
	if s3utils.IsS3ExpressBucket(b.bucket) {
		return ""
	}
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// readError is an error from reading the object to upload. It is not the service's fault and is returned unchanged.
type readError struct{ error }

func (r *readError) Unwrap() error { return r.error }
