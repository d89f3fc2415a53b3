package buckets

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// TestDirectWithVersions: a bucket with versions kept each output twice.
func TestDirectWithVersions(t *testing.T) {
	t.Parallel()
	s := newUserSite(newServiceUser(t, s3test.StartWith(t, []string{"posix", "--versioning-dir", t.TempDir()}, "lake")), 1, `"exec"`)
	if err := s.Client(t).EnableVersioning(t.Context(), "lake"); err != nil {
		t.Fatal(err)
	}
	s.cluster.Submit("r", s.publishing(2, "true", ""))
	s.cluster.WaitSuccess("r")
	s.wantPublished("r")
	var parts []string
	isClean := harness.Eventually(time.Minute, func() bool {
		parts = nil
		for o := range s.Client(t).ListObjects(t.Context(), "lake", minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
			if strings.Contains(o.Key, "/.parts/") || o.Err != nil {
				parts = append(parts, o.Key)
			}
		}
		return len(parts) == 0
	})
	if !isClean {
		t.Errorf("got versions of %q, want none", parts)
	}
}

// TestProbeIsAbortedByID: MinIO lists no uploads for a prefix, so each -direct left its probe.
func TestProbeIsAbortedByID(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1, `"exec"`)
	listNothing := func(w http.ResponseWriter, r *http.Request) bool {
		isListing := r.Method == http.MethodGet && r.URL.Query().Has("uploads")
		if isListing {
			_, _ = w.Write([]byte("<ListMultipartUploadsResult></ListMultipartUploadsResult>"))
		}
		return isListing
	}
	s.setInterceptor(listNothing)
	s.run(0, `touch a; agent run -on cluster -direct a -o s3://lake/out -- '`+fill+` > {out}'`)
	s.awaitNoLeftovers()
}
