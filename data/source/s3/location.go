package s3

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/source"
)

// The schemes of buckets. Google's is served by the same client, with a token instead of a signature.
const (
	Amazon = "s3"
	Google = "gs"
)

// Location is an object, or a prefix if its key is empty or ends in a slash.
type Location struct{ Scheme, Bucket, Key string }

// String returns the URL for people. It does not escape the key.
func (l Location) String() string { return l.Scheme + "://" + l.Bucket + "/" + l.Key }

// URL returns the URL that [ParseLocation] reads.
func (l Location) URL() string {
	return l.WithKey(strings.NewReplacer("%", "%25", "?", "%3F").Replace(l.Key)).String()
}

// WithKey returns another location in the same bucket.
func (l Location) WithKey(key string) Location {
	l.Key = key
	return l
}

// Dir returns the location as a prefix.
func (l Location) Dir() Location {
	if l.Key != "" && !strings.HasSuffix(l.Key, "/") {
		l.Key += "/"
	}
	return l
}

// Cut returns the key of another location relative to this prefix, if it is below that.
func (l Location) Cut(other Location) (name string, ok bool) {
	name, ok = strings.CutPrefix(other.Key, l.Key)
	return name, ok && other.Scheme == l.Scheme && other.Bucket == l.Bucket
}

// ParseLocation returns the location of a URL, without its version.
func ParseLocation(rawURL string) (Location, error) {
	l, _, err := parse(rawURL)
	return l, err
}

// CutLocation is the inverse of [Location.String].
func CutLocation(s string) (l Location) {
	l.Scheme, s, _ = strings.Cut(s, "://")
	l.Bucket, l.Key, _ = strings.Cut(s, "/")
	return l
}

// Root returns the prefix to which the paths of a source of this package are relative, and whether that has only one object.
func Root(s source.Source) (root Location, isObject bool) {
	b := s.(*bucketSource)
	return b.client.Location(b.prefix), b.singleName != ""
}

// Exists reports whether the bucket of a source of this package has an object. Only the status 404 means that it has not.
func Exists(ctx context.Context, s source.Source, key string) (bool, error) {
	b := s.(*bucketSource)
	_, err := b.statObject(ctx, key, "")
	if err == nil || minio.ToErrorResponse(err).StatusCode == http.StatusNotFound {
		return err == nil, nil
	}
	return false, b.wrapError(fmt.Sprintf("stat %q", key), readPermission, err)
}
