package inputs

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// TestVersionsOfObjects: in a versioned bucket, objects that are overwritten or deleted between the split and the tasks
// are read as they were listed. A job may also name a version of an object.
func TestVersionsOfObjects(t *testing.T) {
	t.Parallel()
	g := s3test.StartWith(t, []string{"posix", "--versioning-dir", t.TempDir()}, "data", "results")
	c := g.Client(t)
	if err := c.EnableVersioning(t.Context(), "data"); err != nil {
		t.Fatal(err)
	}
	const n = 30
	want := jobtest.FillBucket(t, g, "data", n)
	changed := make(chan struct{})
	release := sync.OnceFunc(func() { close(changed) })
	reading := make(chan struct{}) // closed when the first object is requested
	read := sync.OnceFunc(func() { close(reading) })
	endpoint := g.Proxy(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasPrefix(r.URL.Path, "/data/in/000/") {
			read()
			<-changed
		}
		return false
	})
	t.Cleanup(release) // before the proxy closes
	a := jobtest.StartCombined(t, jobtest.ExecOnly, s3test.ClientBlock(t, endpoint))
	copier := `command = "` + jobtest.BuildProgram(t, "../testdata/copier") + `"`
	a.MustRun("job", "run", "-detach", "-id", "listed", jobspec(t, jobtest.CopyJob("exec", copier, 7, "")))
	<-reading
	for i := range n {
		name, err := fmt.Sprintf("in/000/object-%05d.txt", i), error(nil)
		switch i % 3 {
		case 0:
			_, err = c.PutObject(t.Context(), "data", name, strings.NewReader("another\n"), 8,
				minio.PutObjectOptions{DisableMultipart: true})
		case 1:
			err = c.RemoveObject(t.Context(), "data", name, minio.RemoveObjectOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	release()
	a.MustRun("job", "wait", "listed")
	jobtest.CheckPublished(t, filepath.Join(g.Dir, "results"), "listed", want)

	for i, kind := range []string{"replaced", "deleted"} {
		name := fmt.Sprintf("object-%05d.txt", i)
		var version string
		for v := range c.ListObjects(t.Context(), "data",
			minio.ListObjectsOptions{Prefix: "in/000/" + name, Recursive: true, WithVersions: true}) {
			if v.Err != nil {
				t.Fatal(v.Err)
			}
			if !v.IsLatest && !v.IsDeleteMarker {
				version = v.VersionID
			}
		}
		spec := strings.NewReplacer("s3://data/in/", "s3://data/in/000/"+name+"?versionId="+version, "/*/*.txt",
			"/*.txt").Replace(jobtest.CopyJob("exec", copier, 1, kind))
		a.MustRun("job", "run", "-id", kind, jobspec(t, spec))
		jobtest.CheckPublished(t, filepath.Join(g.Dir, "results", kind), kind, map[string]string{name: want["000/"+name]})
	}
}
