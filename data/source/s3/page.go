package s3

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"sync"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pageKeys is the number of keys in a page.
	pageKeys = 1000
	// maxPageBytes limits the bytes of a page. A thousand of the longest keys, escaped, take a tenth of it.
	maxPageBytes = 64 << 20
	// maxEmptyPages limits the pages without objects in a row. Amazon sends one for some thousand deleted objects.
	maxEmptyPages = 100_000
)

// objectInfo has the fields of an object that a listing needs.
type objectInfo struct {
	key, etag string
	size      int64
	archived  bool
	isPrefix  bool // a common prefix: all objects whose keys begin with the key, which ends in a slash
}

// page is a response to a request for a listing.
type page struct {
	objects   []objectInfo // in the service's order
	truncated bool         // other pages follow
	token     string       // of the next one
}

// pages requests a listing page by page, until the caller has enough. Its options are those of the library, which
// signs and repeats the requests. The library hides where a page ends and whether another follows, so the transport
// decodes pages and leaves only the position of the next one for the library.
func (s *bucketSource) pages(ctx context.Context, o minio.ListObjectsOptions) iter.Seq2[page, error] {
	o.MaxKeys = pageKeys
	return func(yield func(page, error) bool) {
		requests, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		c := &cursor{stop: stop, tokens: map[string]bool{}}
		var err error
		for next := range s.client.ListObjectsIter(context.WithValue(requests, pageKey{}, c), s.bucket, o) {
			if err = next.Err; err != nil {
				break
			}
			if !yield(c.page, nil) {
				return
			}
		}
		if ctx.Err() == nil {
			err = cmp.Or(context.Cause(requests), err)
		}
		if err != nil {
			yield(page{}, err)
		}
	}
}

// cursor is the position of a listing.
type cursor struct {
	page       // the last one
	tokens     map[string]bool
	emptyPages int // in a row
	stop       context.CancelCauseFunc
}

// checkProgress stops a listing whose last page shows that it would never end.
func (c *cursor) checkProgress() {
	if c.emptyPages++; len(c.objects) > 0 {
		c.emptyPages = 0
	}
	if c.truncated && (c.token != "" && c.tokens[c.token] || c.emptyPages > maxEmptyPages) {
		c.stop(sheaf.Invalid.New("the service repeats its listing").WithField("source").
			WithHint("update the service: it ignores the continuation-token of S3's ListObjectsV2"))
	}
	c.tokens[c.token] = true
}

// pageKey is the key of a request's context for the cursor that its response moves.
type pageKey struct{}

// pageReader decodes the pages of listings that pages requests.
type pageReader struct{ http.RoundTripper }

// RoundTrip sends a request.
func (t pageReader) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(r)
	dst, ok := r.Context().Value(pageKey{}).(*cursor)
	if err != nil || !ok || resp.StatusCode != http.StatusOK || !r.URL.Query().Has("prefix") { // else it queries the region
		return resp, err
	}
	body := bodyPool.Get().(*bytes.Buffer)
	defer bodyPool.Put(body)
	body.Reset()
	n, err := body.ReadFrom(io.LimitReader(resp.Body, maxPageBytes+1))
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return nil, fmt.Errorf("read a page of the listing: %w", err)
	}
	if n > maxPageBytes {
		return nil, fmt.Errorf("a page of the listing has more than %d bytes", maxPageBytes)
	}
	rest := dst.decode(body.Bytes())
	dst.checkProgress()
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(rest)), int64(len(rest))
	return resp, nil
}

// bodyPool are reused: a page takes some 300 KB.
var bodyPool = sync.Pool{New: func() any { return new(bytes.Buffer) }}
