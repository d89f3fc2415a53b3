package publish

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// largeObject is the size above which only a few objects are written concurrently.
	largeObject = 1 << 20
	// partSize is the minimum size of a part and the maximum size of a single request. Each part is in memory while
	// it is sent. An object has at most ten thousand parts.
	partSize = 16 << 20
	maxParts = 10_000
	// abortTimeout limits the abort of a failed upload. The next attempt aborts any that remain.
	abortTimeout = 10 * time.Second
)

// Put uploads an object, a large one in parts. Buckets have no links: the target is uploaded under its own name.
func (b *bucketDestination) Put(ctx context.Context, o Object, open func() (io.ReadCloser, error)) error {
	if o.Link != "" {
		return nil
	}
	if len(o.Name) > b.MaxName() {
		return sheaf.Invalid.Errorf("the key of %s in s3://%s/%s is %d bytes long",
			output.Clip(o.Name), b.bucket, output.Clip(b.prefix), len(b.prefix)+
				len(o.Name)).WithField("publish.to").WithLimitf("%d bytes", sheaf.MaxKeyLen).WithHint("publish below a shorter prefix")
	}
	return b.retry(ctx, "write "+o.Name, permWrite, func() error {
		body, err := open()
		if err != nil {
			return &readError{err}
		}
		defer body.Close()
		opts := b.client.PutOptions("application/octet-stream")
		if o.Size > partSize {
			return b.putParts(ctx, o, body, opts)
		}
		data := make([]byte, o.Size)
		if _, err := io.ReadFull(body, data); err != nil {
			return &readError{err}
		}
		if err := expectEOF(body); err != nil {
			return err
		}
		return b.putWhole(ctx, o.Name, data, opts)
	})
}

// expectEOF checks that the body ends here. Reading to the end also verifies its last bytes.
func expectEOF(body io.Reader) error {
	if _, err := io.ReadFull(body, make([]byte, 1)); !errors.Is(err, io.EOF) {
		return &readError{errors.Join(err, errors.New("it is longer than expected"))}
	}
	return nil
}

// putWhole uploads an object in one request.
func (b *bucketDestination) putWhole(ctx context.Context, name string, data []byte, opts minio.PutObjectOptions) error {
	core := minio.Core{Client: b.client.Client}
	_, err := core.PutObject(ctx, b.bucket, b.prefix+name, bytes.NewReader(data), int64(len(data)), b.checksum(data), "", opts)
	return err
}

// putParts uploads an object in parts. The library's PutObject would send it to Google Cloud Storage in one request
// and buffer it in memory.
func (b *bucketDestination) putParts(ctx context.Context, o Object, body io.Reader, opts minio.PutObjectOptions) error {
	core, key := minio.Core{Client: b.client.Client}, b.prefix+o.Name
	upload, err := core.NewMultipartUpload(ctx, b.bucket, key, opts)
	if err != nil {
		return err
	}
	var parts []minio.CompletePart
	buf := make([]byte, max(partSize, (o.Size/maxParts/partSize+1)*partSize))
	for remaining := o.Size; remaining > 0 && err == nil; {
		data := buf[:min(remaining, int64(len(buf)))]
		if _, err = io.ReadFull(body, data); err != nil {
			err = &readError{err}
			break
		}
		remaining -= int64(len(data))
		if remaining == 0 {
			if err = expectEOF(body); err != nil {
				break
			}
		}
		// The checksum protects the part, since not every service accepts signed streams.
		var part minio.ObjectPart
		part, err = core.PutObjectPart(ctx, b.bucket, key, upload, len(parts)+1, bytes.NewReader(data), int64(len(data)),
			minio.PutObjectPartOptions{Md5Base64: b.checksum(data), DisableContentSha256: true})
		parts = append(parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag})
	}
	if err == nil {
		_, err = core.CompleteMultipartUpload(ctx, b.bucket, key, upload, parts, minio.PutObjectOptions{})
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = core.AbortMultipartUpload(ctx, b.bucket, key, upload) // best effort: the next attempt aborts it otherwise
	}
	return err
}

// checksum returns the Content-MD5 of an upload, which buckets with Object Lock require. Amazon's directory buckets
// support neither.
func (b *bucketDestination) checksum(data []byte) string {
	if s3utils.IsS3ExpressBucket(b.bucket) {
		return ""
	}
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// readError is an error from reading the object to upload. It is not the service's fault and is returned unchanged.
type readError struct{ error }

func (r *readError) Unwrap() error { return r.error }
