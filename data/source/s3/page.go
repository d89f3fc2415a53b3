package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"sync"

	"github.com/minio/minio-go/v7"
)

const (
	// pageKeys is the number of keys in a page.
	pageKeys = 1000
	// maxPageBytes limits the bytes of a page. A thousand of the longest keys, escaped, take a tenth of it.
	maxPageBytes = 64 << 20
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
}

// pages requests a listing page by page, until the caller has enough. Its options are those of the library, which
// signs and repeats the requests. The library's own decoder needs ten times as long as [page.decode], so the transport
// decodes pages and leaves only the position of the next one for the library.
func (s *bucketSource) pages(ctx context.Context, o minio.ListObjectsOptions) iter.Seq2[page, error] {
	o.MaxKeys = pageKeys
	return func(yield func(page, error) bool) {
		var p page
		for next := range s.client.ListObjectsIter(context.WithValue(ctx, pageKey{}, &p), s.bucket, o) {
			if next.Err != nil {
				yield(page{}, next.Err)
				return
			}
			if !yield(p, nil) {
				return
			}
		}
	}
}

// pageKey is the key of a request's context for the page that its response fills.
type pageKey struct{}

// pageReader decodes the pages of listings that pages requests.
type pageReader struct{ http.RoundTripper }

// RoundTrip sends a request.
func (t pageReader) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(r)
	dst, ok := r.Context().Value(pageKey{}).(*page)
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
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(rest)), int64(len(rest))
	return resp, nil
}

// bodyPool are reused: a page takes some 300 KB.
var bodyPool = sync.Pool{New: func() any { return new(bytes.Buffer) }}
