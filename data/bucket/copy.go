package bucket

import (
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/sheaf"
)

// maxCopyBytes is the most that Amazon copies in one request. Tests lower it.
var maxCopyBytes int64 = 5 << 30

// copyConcurrency is how many pieces of an object are copied concurrently.
const copyConcurrency = 4

// SharesService reports whether the service can copy objects from one prefix to the other.
func (b *Prefix) SharesService(other *Prefix) bool {
	return b.Location().Scheme == other.Location().Scheme && b.client.EndpointURL().String() == other.client.EndpointURL().String()
}

// Original is an object that is copied only if it still has its ETag.
type Original struct {
	Prefix     *Prefix
	Name, ETag string
	Size       int64
}

// Copy has the service copy an object. A missing one is NotFound.
func (b *Prefix) Copy(ctx context.Context, name string, from Original) error {
	if err := b.checkName(name); err != nil {
		return err
	}
	return b.retry(ctx, "copy to "+name, permWrite, func() error {
		opts := b.client.PutOptions(BinaryType)
		if from.Size > maxCopyBytes && !b.client.IsGoogle() {
			return b.copyPieces(ctx, name, from, opts)
		}
		_, err := b.client.CopyObject(ctx,
			minio.CopyDestOptions{Bucket: b.bucket, Object: b.prefix + name, Encryption: opts.ServerSideEncryption},
			minio.CopySrcOptions{Bucket: from.Prefix.bucket, Object: from.Prefix.prefix + from.Name, MatchETag: quoteETag(from.ETag)})
		return err
	})
}

func (b *Prefix) copyPieces(ctx context.Context, name string, from Original, opts minio.PutObjectOptions) error {
	upload, err := b.core().NewMultipartUpload(ctx, b.bucket, b.prefix+name, opts)
	if err != nil {
		return err
	}
	parts := make([]minio.CompletePart, (from.Size+maxCopyBytes-1)/maxCopyBytes)
	var group errgroup.Group // an error cancels no request: a piece that arrives after the abort would stay
	group.SetLimit(copyConcurrency)
	for i := range parts {
		group.Go(func() (err error) {
			offset := int64(i) * maxCopyBytes
			parts[i], err = b.core().CopyObjectPart(ctx, from.Prefix.bucket, from.Prefix.prefix+from.Name, b.bucket, b.prefix+name,
				upload, i+1, offset, min(maxCopyBytes, from.Size-offset),
				map[string]string{"X-Amz-Copy-Source-If-Match": quoteETag(from.ETag)})
			return err
		})
	}
	if err = group.Wait(); err == nil {
		_, err = b.completeUpload(ctx, name, upload, parts)
	}
	if err != nil {
		b.Abort(ctx, name, upload)
	}
	return err
}

func quoteETag(etag string) string { return `"` + strings.Trim(etag, `"`) + `"` }

// OpenObject opens an object. With an execution, it must be the one that Begin has sent for that.
func (b *Prefix) OpenObject(ctx context.Context, name string, execution sheaf.ExecutionID) (content io.ReadSeekCloser, err error) {
	err = b.retry(ctx, "read "+name, permRead, func() error {
		object, err := b.client.GetObject(ctx, b.bucket, b.prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		info, err := object.Stat()
		isMissing := minio.ToErrorResponse(err).StatusCode == http.StatusNotFound
		if execution != "" && (isMissing || err == nil && !isFrom(info, execution)) { // not NotFound: it is not computed again
			err = sheaf.Conflict.Errorf("it went to %s, which is not complete yet, or was replaced or deleted", b.URL(name))
		}
		if content = object; err != nil {
			content = nil
			_ = object.Close() // only read
		}
		return err
	})
	return content, err
}

// Remove deletes an object that nobody else writes.
func (b *Prefix) Remove(ctx context.Context, name string) error {
	_, err := b.Delete(ctx, name, func(string, int64) bool { return true })
	return err
}

// Found is an object that exists.
type Found struct {
	Original
	Metadata map[string]string // as in Object
	// IsOfTask says that Begin has sent it.
	IsOfTask bool
}

// Find returns an object, or nil if there is none or the credentials may not read it.
func (b *Prefix) Find(ctx context.Context, name string) (found *Found, err error) {
	err = b.retry(ctx, "check "+name, permRead, func() error {
		info, err := b.client.StatObject(ctx, b.bucket, b.prefix+name, minio.StatObjectOptions{})
		switch status := minio.ToErrorResponse(err).StatusCode; {
		case status == http.StatusNotFound, status == http.StatusForbidden:
			return nil
		case err == nil:
			found = &Found{Original{b, name, info.ETag, info.Size}, info.UserMetadata, info.UserMetadata[executionKey] != ""}
		}
		return err
	})
	return found, err
}
