package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// versionQuery separates an object's key and version in a URL.
	versionQuery = "?versionId="
	// maxVersionID is the length limit of S3 version IDs in bytes.
	maxVersionID = 1024
	// maxVersions is the maximum number of versions of an object to search, newest first: more than two hours of one write per
	// second.
	maxVersions = 10_000
	// versionSearchTimeout limits the duration of the search, since a service may ignore the query and return the same page
	// forever.
	versionSearchTimeout = time.Minute
)

// cutVersion splits the version off a key in a URL. Only objects have versions.
func cutVersion(key string) (rest, version string, ok bool) {
	rest, version, found := strings.Cut(key, versionQuery)
	if !found {
		return key, "", true
	}
	version, err := url.PathUnescape(version)
	return rest, version, err == nil && version != "" && len(version) <= maxVersionID && rest != "" && !strings.HasSuffix(rest, "/")
}

// findVersion finds the version of an object that has the given identity, if the bucket keeps versions and the credentials
// may list them. Among equal ETags and sizes it returns the newest. Listings do not contain versions, since they
// would then contain all old ones too; so findVersion runs only when an object has changed since it was listed.
func (s *bucketSource) findVersion(ctx context.Context, rel, key, identity string) (e sheaf.Entry, version string, err error) {
	if s.version != "" {
		return e, "", nil // the URL names the version
	}
	searchCtx, cancel := context.WithTimeout(ctx, versionSearchTimeout)
	defer cancel()
	scanned := 0
	for v := range s.client.ListObjects(searchCtx, s.bucket, minio.ListObjectsOptions{Prefix: key, Recursive: true, WithVersions: true}) {
		switch {
		case searchCtx.Err() != nil:
			return e, "", ctx.Err()
		case v.Err != nil && isTemporary(v.Err):
			return e, "", s.wrapError(fmt.Sprintf("find the listed version of %q", rel), "s3:ListBucketVersions", v.Err)
		case v.Err != nil || v.Key != key || scanned == maxVersions:
			return e, "", nil
		case v.VersionID != "" && !v.IsDeleteMarker:
			if e := fileEntry(rel, v.ETag, v.Size); e.Tag == identity {
				return e, v.VersionID, nil
			}
		}
		scanned++
	}
	return e, "", ctx.Err()
}

// isTemporary reports whether a failure is temporary, as opposed to a bucket without versions or without permission to
// see them.
func isTemporary(err error) bool {
	var urlErr *url.Error
	status := minio.ToErrorResponse(err).StatusCode
	return errors.As(err, &urlErr) || status == http.StatusTooManyRequests || status >= 500 && status != http.StatusNotImplemented
}

// replacedError returns the error for an object that changed since it was listed.
func replacedError(msg string) error {
	return sheaf.Conflict.New(msg).WithCause(source.ErrChanged).
		WithHint("run the job again on objects that do not change, or in a bucket with versions that the credentials may list and read")
}
