package s3

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
)

// TestArchivedObjects: listings mark the objects that must be restored first, so that a plan can warn of them. ARCHIVE is
// a class of Google Cloud Storage, and can be read.
func TestArchivedObjects(t *testing.T) {
	s := startService(t)
	classes := []string{"ARCHIVE", "DEEP_ARCHIVE", "GLACIER", "GLACIER_IR", "STANDARD"}
	respond := func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodHead {
			w.Header().Set("X-Amz-Storage-Class", "GLACIER")
			if strings.HasSuffix(r.URL.Path, "restored") {
				w.Header().Set("X-Amz-Restore", `ongoing-request="false", expiry-date="Fri, 21 Dec 2040 00:00:00 GMT"`)
			}
			return false
		}
		page := "<ListBucketResult><IsTruncated>false</IsTruncated>"
		for _, class := range classes {
			page += "<Contents><Key>" + class + "</Key><ETag>e</ETag><Size>1</Size><StorageClass>" + class + "</StorageClass></Contents>"
		}
		_, _ = io.WriteString(w, page+"</ListBucketResult>")
		return true
	}
	s.put(t, "frozen", "x")
	s.put(t, "restored", "x")
	s.fail.Store(&respond)
	for url, want := range map[string]string{"s3://data/": "DEEP_ARCHIVE GLACIER", "s3://data/frozen": "frozen", "s3://data/restored": ""} {
		var got []string
		for _, e := range sourcetest.List(t, mustOpen(t, s, url), source.Scope{}) {
			if e.Archived {
				got = append(got, e.Path)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got archived objects %q, want %q", url, got, want)
		}
	}
}
