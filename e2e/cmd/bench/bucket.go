package main

import (
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

const (
	bucketName    = "bench"
	copiesName    = "copies"
	objectsPerDir = 1000 // objects per prefix
	maxKeys       = 1000 // maximum keys in a page of a listing, as in S3
)

// bucket is an S3 service with one bucket of n objects, which it computes instead of storing.
type bucket struct {
	*httptest.Server
	n           int
	withContent bool          // each object contains its key; otherwise it is empty
	latency     time.Duration // of each response
	written     atomic.Int64  // objects of the bucket of copies
}

func newBucket(n int) *bucket {
	b := &bucket{n: n}
	b.Server = httptest.NewServer(b)
	return b
}

// newSlowBucket returns a bucket of objects that contain their keys, and that responds with this latency.
func newSlowBucket(n int, latency time.Duration) *bucket {
	b := &bucket{n: n, withContent: true, latency: latency}
	b.Server = httptest.NewServer(b)
	return b
}

// config returns the part of a client's configuration that gives access to the bucket.
func (b *bucket) config() string {
	return fmt.Sprintf(
		"  s3 %q {\n    endpoint   = %q\n    region     = \"us-east-1\"\n    path_style = true\n    anonymous  = true\n  }\n",
		bucketName, b.URL)
}

// key returns the key of object i. Keys are in ascending order.
func (*bucket) key(i int) string { return fmt.Sprintf("in/%04d/%09d.bin", i/objectsPerDir, i) }

// etag returns an MD5 like the ETags of small S3 objects, but of the key.
func (*bucket) etag(key string) string {
	sum := md5.Sum([]byte(key)) //nolint:gosec // the form of S3's own
	return hex.EncodeToString(sum[:])
}

// content returns the content of an object.
func (b *bucket) content(key string) string {
	if b.withContent {
		return key
	}
	return ""
}

// ServeHTTP lists the bucket, or sends an object or its headers.
func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !delayResponse(r, b.latency) {
		return
	}
	if key, ok := strings.CutPrefix(r.URL.Path, "/"+copiesName+"/"); ok {
		b.serveCopies(w, r, key)
		return
	}
	key, ok := strings.CutPrefix(r.URL.Path, "/"+bucketName+"/")
	switch {
	case !ok || r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.WriteHeader(http.StatusNotFound)
	case key == "":
		b.list(w, r)
	default:
		i := b.lowerBound(key)
		if i == b.n || b.key(i) != key {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.Header().Set("ETag", `"`+b.etag(key)+`"`)
		http.ServeContent(w, r, "", bucketTime, strings.NewReader(b.content(key)))
	}
}

// serveCopies serves a second bucket, which takes a copy of each object under the same key. It stores none, and lists all.
func (b *bucket) serveCopies(w http.ResponseWriter, r *http.Request, key string) {
	switch r.Method {
	case http.MethodGet:
		b.list(w, r)
	case http.MethodPut:
		if content, err := io.ReadAll(r.Body); err == nil && string(content) == b.content(key) {
			b.written.Add(1)
			w.Header().Set("ETag", `"`+b.etag(key)+`"`)
		}
	case http.MethodHead: // no upload replaces an object
		w.WriteHeader(http.StatusNotFound)
	case http.MethodPost: // the test of writing
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// delayResponse sleeps for the service's latency, and reports whether the client still wants the response.
func delayResponse(r *http.Request, latency time.Duration) bool {
	return latency == 0 || wait.Sleep(r.Context(), latency) == nil
}

// bucketTime is the modification time of all objects.
var bucketTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// lowerBound returns the first object whose key is at least the given one, or n.
func (b *bucket) lowerBound(key string) int {
	return sort.Search(b.n, func(i int) bool { return b.key(i) >= key })
}

// maxKeySuffix sorts after the rest of every key.
const maxKeySuffix = "\xff"

// list serves ListObjectsV2. It writes the XML itself, so that an encoder's time is not measured.
func (b *bucket) list(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	prefix, delimiter, limit := q.Get("prefix"), q.Get("delimiter"), maxKeys
	if n, err := strconv.Atoi(q.Get("max-keys")); err == nil {
		limit = min(n, limit)
	}
	i := b.lowerBound(prefix)
	for _, after := range []string{q.Get("start-after"), q.Get("continuation-token")} {
		switch {
		case after == "":
		case delimiter != "" && len(after) > len(prefix) && strings.HasSuffix(after, delimiter): // everything below was listed as one
			i = max(i, b.lowerBound(after+maxKeySuffix))
		default:
			i = max(i, b.lowerBound(after+"\x00"))
		}
	}
	var contents strings.Builder
	last, n := "", 0
	more := false
	for ; i < b.n; i++ {
		key := b.key(i)
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if more = n == limit; more {
			break
		}
		if dir, _, nested := strings.Cut(key[len(prefix):], delimiter); delimiter != "" && nested {
			last, n = prefix+dir+delimiter, n+1
			contents.WriteString("<CommonPrefixes><Prefix>" + last + "</Prefix></CommonPrefixes>")
			i = b.lowerBound(last+maxKeySuffix) - 1
			continue
		}
		last, n = key, n+1
		contents.WriteString("<Contents><Key>" + key + "</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified><ETag>&quot;" +
			b.etag(key) + "&quot;</ETag><Size>" + strconv.Itoa(len(b.content(key))) +
			"</Size><StorageClass>STANDARD</StorageClass></Contents>")
	}
	next := ""
	if more {
		next = "<NextContinuationToken>" + last + "</NextContinuationToken>"
	}
	w.Header().Set("Content-Type", "application/xml")
	fmt.Fprintf(w, `<?xml version="1.0" encoding="UTF-8"?>
<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
<Name>%s</Name><Prefix>%s</Prefix><KeyCount>%d</KeyCount><MaxKeys>%d</MaxKeys><IsTruncated>%t</IsTruncated>%s%s</ListBucketResult>`,
		bucketName, prefix, n, limit, more, next, contents.String())
}
