// Package s3 reads inputs from S3, compatible services and Google Cloud Storage. A source is a bucket, a prefix that ends in a slash, or
// one object.
//
// Credentials come from the providers in the agent's configuration; a metadata address is used only if listed there.
// Objects are identified by ETag and size. Every read requests the ETag, so a replaced object is detected and never
// mixed with the old one. If the bucket keeps versions, reads continue with the version that was listed.
package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

// Bucket configures access to the buckets that match a pattern.
type Bucket struct {
	IsGoogle  bool   // it is for gs://, not s3://
	Pattern   string // matches names, as in path.Match; "*" is every bucket
	Endpoint  string // URL of the service; default https://s3.amazonaws.com
	Region    string // default: queried from the service
	PathStyle bool   // put the bucket in the path instead of the host name
	Anonymous bool   // do not sign requests
	CAFile    string // has further CAs for the service's certificate

	RequesterPays bool   // accept the charges of a Requester Pays bucket
	Encryption    string // server-side encryption of uploads, as in the header x-amz-server-side-encryption
	KMSKey        string // for Encryption with KMS; default: the account's

	Credentials *credentials.Credentials // for signing, unless Anonymous
	Transport   http.RoundTripper        // nil uses the library's default
	Throttle    *httpio.Throttle         // tracks rate-limited services; nil retries without it
	Writable    bool                     // runs may publish results there
	IsInPod     bool                     // the user cannot set variables or log in here, except with -pod

	Namespaces sheaf.NamespacePatterns // only advertised: the caller selects the buckets of a namespace

	asUser    bool  // only the pattern and what jobs may do are set, and the rest comes from [UserBuckets]
	user      bool  // the settings are the user's own, not those of a configuration
	dualStack bool  // use Amazon's names that also have IPv6 addresses
	invalid   error // why the user's settings cannot be used
}

// Scheme returns the scheme of its URLs.
func (b Bucket) Scheme() string {
	if b.IsGoogle {
		return Google
	}
	return Amazon
}

func (b Bucket) matches(l Location) bool {
	ok, err := path.Match(b.Pattern, l.Bucket)
	return ok && err == nil && b.Scheme() == l.Scheme
}

const defaultEndpoint = "https://s3.amazonaws.com"

// maxRetries is how many times a request is tried if it fails temporarily, with exponential backoff.
const maxRetries = 10

// Provide is the [source.Provider] of s3:// and gs://. Its settings are a []Bucket, with those of one scheme.
func Provide(env source.Env) (source.Opener, []sheaf.NodeSource, error) {
	buckets, _ := env.Settings.([]Bucket)
	var roots []sheaf.NodeSource
	for _, b := range buckets {
		roots = append(roots,
			sheaf.NodeSource{Scheme: b.Scheme(), Root: b.Pattern, Shared: true, Writable: b.Writable, Namespaces: b.Namespaces.Join()})
	}
	return Opener(buckets), roots, nil
}

// Opener opens the URLs of buckets. The first bucket block with a matching pattern applies. A bucket without one is Denied:
// reading it could give jobs access that nobody granted.
func Opener(buckets []Bucket) source.Opener {
	var unsorted sync.Map // bucket to *atomic.Bool
	return func(rawURL string) (source.Source, error) {
		l, version, err := parse(rawURL)
		if err != nil {
			return nil, err
		}
		for _, b := range buckets {
			if b.matches(l) {
				flag, _ := unsorted.LoadOrStore(l.WithKey(""), new(atomic.Bool))
				return open(b, &bucketSource{bucket: l.Bucket, version: version, unsorted: flag.(*atomic.Bool)}, l.Key)
			}
		}
		return nil, sheaf.Denied.Errorf("the configuration of this client gives no access to bucket %q", l.Bucket).WithField("source").
			WithHintf("add %s %q { … } to its client block, with credentials or anonymous = true", l.Scheme, l.Bucket)
	}
}

// parse splits a URL.
func parse(rawURL string) (_ Location, version string, err error) {
	scheme, rest, ok := strings.Cut(rawURL, "://")
	if !ok || scheme != Amazon && scheme != Google {
		return Location{}, "", source.InvalidURL(rawURL, "is not an s3 URL", "write s3://bucket/prefix/")
	}
	bucket, key, _ := strings.Cut(rest, "/")
	if bucket == "" || strings.ContainsAny(bucket, ":@?#%") {
		return Location{}, "", source.InvalidURL(rawURL, "names no bucket",
			"write "+scheme+"://bucket/prefix/, without an endpoint or credentials")
	}
	key, version, ok = cutVersion(key)
	if !ok {
		return Location{}, "", source.InvalidURL(rawURL, "names no version of an object",
			"write "+scheme+"://bucket/key?versionId=ID, and a literal ? as %3F")
	}
	key, err = url.PathUnescape(key)
	if err != nil {
		return Location{}, "", source.InvalidURL(rawURL, "has a malformed %-escape", "write a literal % as %25")
	}
	if len(key) > sheaf.MaxKeyLen {
		return Location{}, "", source.InvalidURL(rawURL, fmt.Sprintf("has a key of %d bytes; S3 allows %d", len(key), sheaf.MaxKeyLen),
			"name a shorter prefix")
	}
	if key != "" && checkKey(strings.TrimSuffix(key, "/")) != nil {
		return Location{}, "", source.InvalidURL(rawURL, "has an empty name, a . or a .. in it", "write the prefix as the objects have it")
	}
	return Location{Scheme: scheme, Bucket: bucket, Key: key}, version, nil
}

// checkKey rejects keys that are not valid paths.
func checkKey(key string) error {
	for name := range strings.SplitSeq(key, "/") {
		if name == "" || name == "." || name == ".." || strings.IndexByte(name, 0) >= 0 {
			return sheaf.Invalid.Errorf("object key %q cannot be the path of a file", key).WithField("source").
				WithHint("rename the object, or name a prefix without it")
		}
	}
	return nil
}

// bucketSource is a source of a bucket or a part of it.
type bucketSource struct {
	source.NotLocal
	client     *Client
	bucket     string
	prefix     string // ends in a slash, or is empty
	singleName string // name of a single object after the prefix

	version string // version of a single object, if the URL has one

	unsorted *atomic.Bool // the service has listed the bucket unsorted
}

// Permissions for reading.
const (
	listPermission = "s3:ListBucket"
	readPermission = "s3:GetObject and s3:ListBucket" // without the second, S3 responds with 403 for a missing object
)

// options returns the options of every request for an object. Google Cloud Storage decompresses objects stored with
// Content-Encoding: gzip unless the request accepts gzip; they then have neither a size nor ranges. Other services
// compress plain objects for such requests.
func (s *bucketSource) options(version string) minio.GetObjectOptions {
	o := minio.GetObjectOptions{VersionID: version}
	if s.client.google {
		o.Set("Accept-Encoding", "gzip")
	}
	return o
}

// open connects the source and finds out whether key is a prefix or an object.
func open(b Bucket, s *bucketSource, key string) (source.Source, error) {
	var err error
	if s.client, err = connect(b, s.bucket); err != nil {
		return nil, err
	}
	if s.client.express { // it neither sorts nor supports start-after
		s.unsorted.Store(true)
	}
	s.prefix = key
	if key == "" || strings.HasSuffix(key, "/") {
		return s, nil
	}
	// Without a slash, the key may be an object, a deleted object in a bucket with versions, or a prefix.
	ctx := context.Background()
	info, err := s.statObject(ctx, key, s.version)
	object := err == nil
	switch wrapped := s.wrapError("open "+s.client.Location(key).String(), readPermission, err); {
	case err == nil:
	case sheaf.ClassOf(wrapped) != sheaf.NotFound || s.version != "":
		return nil, wrapped
	case info.IsDeleteMarker:
		below, err := s.isDir(ctx, key)
		if err != nil {
			return nil, err
		}
		object = !below
	}
	if object {
		s.prefix, s.singleName = key[:strings.LastIndexByte(key, '/')+1], path.Base(key)
	} else {
		s.prefix = key + "/"
	}
	return s, nil
}

// wrapError adds a class, the failed step and a remedy to a service's error. permission is the S3 action that the request
// needs.
func (s *bucketSource) wrapError(step, permission string, err error) error {
	if _, ok := errors.AsType[*sheaf.Error](err); ok || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s: %w", step, err)
	}
	if minio.ToErrorResponse(err).StatusCode == http.StatusPreconditionFailed {
		return replacedError(step + ": it was replaced")
	}
	return s.client.WrapError("source", step, permission, err)
}

// key returns the object key of a path relative to the root.
func (s *bucketSource) key(rel string) (string, error) {
	if err := checkKey(rel); err != nil {
		return "", err
	}
	if s.singleName != "" && rel != s.singleName {
		return "", sheaf.NotFound.Errorf("%q is not in the source, which is the one object %q", rel, s.singleName).WithField("source")
	}
	return s.prefix + rel, nil
}

// Stat returns the entry of an object, or of a directory if objects are under the path.
func (s *bucketSource) Stat(ctx context.Context, rel string) (sheaf.Entry, error) {
	key, err := s.key(rel)
	if err != nil {
		return sheaf.Entry{}, err
	}
	info, err := s.statObject(ctx, key, s.version)
	if err == nil {
		e := fileEntry(rel, info.ETag, info.Size)
		e.Archived = isArchived(info.Metadata.Get("X-Amz-Storage-Class")) && (info.Restore == nil || info.Restore.OngoingRestore)
		return e, nil
	}
	wrapped := s.wrapError(fmt.Sprintf("stat %q", rel), readPermission, err)
	if sheaf.ClassOf(wrapped) != sheaf.NotFound || s.version != "" {
		return sheaf.Entry{}, wrapped
	}
	if dir, err := s.isDir(ctx, key); err != nil || !dir {
		return sheaf.Entry{}, errors.Join(err, wrapped)
	}
	return sheaf.Entry{Path: rel, Kind: sheaf.EntryDir}, nil
}

// fileEntry returns an object's entry. The ETag may be a hash of the content or of its parts, so it is only ever
// compared.
func fileEntry(rel, etag string, size int64) sheaf.Entry {
	return sheaf.Entry{Path: rel, Kind: sheaf.EntryFile, Size: size, Tag: "etag:" + etag + ":" + strconv.FormatInt(size, 10)}
}

// isArchived reports whether objects of a storage class must be restored before they can be read.
func isArchived(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// parseETag returns the ETag in an identity from fileEntry.
func parseETag(identity string) (string, bool) {
	rest, ok := strings.CutPrefix(identity, "etag:")
	if !ok {
		return "", false
	}
	i := strings.LastIndexByte(rest, ':')
	return rest[:max(i, 0)], i > 0
}
