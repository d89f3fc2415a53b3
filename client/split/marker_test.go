package split

import (
	"bytes"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

// TestMarkerDigest: only writing the marker changes the digest, also if it stays empty, on disk and in a bucket.
func TestMarkerDigest(t *testing.T) {
	dir, backend := t.TempDir(), s3mem.New()
	if err := backend.CreateBucket("data"); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(gofakes3.New(backend).Server())
	defer server.Close()
	bucket := s3.Bucket{Pattern: "data", Endpoint: server.URL, Region: "us-east-1", PathStyle: true}
	sources := source.Config{
		Files:  []source.Root{{Path: dir}},
		Others: map[string]source.Opener{"s3": s3.Opener([]s3.Bucket{bucket})},
	}
	urls, before := []string{"file://" + dir, "s3://data/in/"}, map[string][]byte{}
	for i, step := range []struct {
		file    string
		changes bool
	}{{"a", false}, {"_SUCCESS", true}, {"b", false}, {"_SUCCESS", true}} {
		at, path := time.Date(2026, 1, 1, i, 0, 0, 0, time.UTC), filepath.Join(dir, step.file)
		meta := map[string]string{"Last-Modified": at.Format("Mon, 02 Jan 2006 15:04:05 GMT")}
		_, err := backend.PutObject("data", "in/"+step.file, meta, strings.NewReader(""), 0, nil)
		if err := errors.Join(err, os.WriteFile(path, nil, 0o644), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
		for _, url := range urls {
			job := &sheaf.Job{Inputs: []sheaf.Input{{Name: "in", Source: url, Mount: "/in"}}, Trigger: &sheaf.Trigger{When: "_SUCCESS"}}
			digest, _, err := TriggerDigest(t.Context(), job, "in", sources)
			if changed := !bytes.Equal(digest, before[url]); err != nil || changed != step.changes {
				t.Errorf("%s, step %d writes %s: got changed %v (%v), want %v", url, i, step.file, changed, err, step.changes)
			}
			before[url] = digest
		}
	}
}
