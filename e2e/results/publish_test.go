package results

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// failEveryTenth fails every tenth request.
func failEveryTenth() func(http.ResponseWriter, *http.Request) bool {
	var requests atomic.Int64
	return func(w http.ResponseWriter, _ *http.Request) bool {
		if requests.Add(1)%10 != 0 {
			return false
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	}
}

// objectCount returns the number of objects in SHEAF_OBJECTS, or n.
func objectCount(t *testing.T, n int) int {
	t.Helper()
	value := os.Getenv("SHEAF_OBJECTS")
	if value == "" {
		return n
	}
	n, err := strconv.Atoi(value)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestPublishToBucket: objects of one bucket are split, read by tasks and published to another, while every tenth
// request fails. All digests match, and nothing else remains there. SHEAF_OBJECTS sets the number of objects, and also
// enables the wasm and containerd drivers.
func TestPublishToBucket(t *testing.T) {
	t.Parallel()
	n := objectCount(t, 2000)
	copier := jobtest.BuildProgram(t, "../testdata/copier")
	configs := [][2]string{{"exec", `command = "` + copier + `"`}}
	if os.Getenv("SHEAF_OBJECTS") != "" {
		program, err := os.ReadFile(copier)
		if err != nil {
			t.Fatal(err)
		}
		image := containerdtest.Image{Ref: "sheaf.test/copier:1", Files: map[string][]byte{"bin/copier": program},
			Entrypoint: []string{"/bin/copier"}}
		configs = append(configs,
			[2]string{"wasm", `module = "` + jobtest.BuildWasm(t, "../testdata/copier") + `"`},
			[2]string{"containerd", `image = "docker-archive:` + jobtest.ImageArchive(t, image) + `"`})
	}
	g := s3test.Start(t, "data", "results")
	want := jobtest.FillBucket(t, g, "data", n)
	a := jobtest.StartCombined(t, `drivers = ["exec", "wasm", "containerd"]`, s3test.ClientBlock(t, g.Proxy(t, failEveryTenth())))
	for _, c := range configs {
		start := time.Now()
		a.MustRun("job", "run", "-id", "copy-"+c[0], jobspec(t, jobtest.CopyJob(c[0], c[1], 100, c[0]+"/")))
		t.Logf("%s: %d objects copied and published in %s", c[0], n, time.Since(start).Round(100*time.Millisecond))
		if got, want := a.Status("copy-"+c[0]).Published, "s3://results/"+c[0]+"/copy-"+c[0]+"/manifest.json"; got != want {
			t.Errorf("%s: got %q, want %q", c[0], got, want)
		}
		jobtest.CheckPublished(t, filepath.Join(g.Dir, "results", c[0]), "copy-"+c[0], want)
		if remaining := g.IncompleteUploads(t, "results"); len(remaining) > 0 {
			t.Errorf("got incomplete uploads %q, want none", remaining)
		}
	}
}

// shortLease is the setting of a server that soon declares a killed client lost.
const shortLease = `heartbeat {
  lease   = "5s"
  grace   = "2s"
  outputs = "1s"
}`

// TestPublisherIsKilled: a client is killed while it publishes, with some files written and one incomplete. It leaves
// nothing that looks like a result. Another client publishes everything, and nothing of the first one's remains.
func TestPublisherIsKilled(t *testing.T) {
	t.Parallel()
	n := objectCount(t, 400)
	// The publisher is killed after this many puts. While the first file waits, at most publish.ahead others follow it.
	killAfterPuts := int64(min(n/8, 200))
	g := s3test.Start(t, "data", "results")
	want := jobtest.FillBucket(t, g, "data", n)
	large := strings.Repeat("0123456789abcde\n", 33<<20/16) // uploaded in three parts, and the first to be published
	want["00/large.txt"] = jobtest.SHA256Hex(large)
	if _, err := g.Client(t).PutObject(t.Context(), "data", "in/00/large.txt", strings.NewReader(large), int64(len(large)),
		minio.PutObjectOptions{}); err != nil {
		t.Fatal(err)
	}
	server := harness.StartAgent(t, harness.Config{Name: "server", Body: harness.ServerBlock(shortLease)})
	clients := map[string]*harness.Agent{}
	gone := make(chan struct{}) // closed when the client that waits for a response has been killed
	release := sync.OnceFunc(func() { close(gone) })
	reached := make(chan string, 2) // the client that has written enough and waits
	for _, name := range []string{"one", "two"} {
		var puts atomic.Int64
		var written, secondPart sync.Once
		both := make(chan struct{}, 2)
		go func() {
			for range 2 {
				select {
				case <-both:
				case <-gone:
					return
				}
			}
			reached <- name
		}()
		fails := failEveryTenth()
		endpoint := g.Proxy(t, func(w http.ResponseWriter, r *http.Request) bool {
			select {
			case <-gone:
				return fails(w, r)
			default:
			}
			if r.Method != http.MethodPut || !strings.Contains(r.URL.Path, "/outputs/out/") {
				return fails(w, r)
			}
			switch part := r.URL.Query().Get("partNumber"); {
			case part == "2":
				secondPart.Do(func() { both <- struct{}{} })
			case part != "" || puts.Add(1) < killAfterPuts:
				return fails(w, r)
			default:
				written.Do(func() { both <- struct{}{} })
			}
			<-gone
			w.WriteHeader(http.StatusServiceUnavailable)
			return true
		})
		t.Cleanup(release) // before the proxy closes
		clients[name] = jobtest.StartClient(t, server, name, jobtest.ExecOnly, s3test.ClientBlock(t, endpoint))
	}
	c := server.API
	harness.WaitFor(t, "both clients are ready", func() bool {
		nodes, _, err := c.Nodes(t.Context(), api.Read{})
		return err == nil && len(nodes) == 2
	})
	start := time.Now()
	server.MustRun("job", "run", "-detach", "-id", "killed",
		jobspec(t, jobtest.CopyJob("exec", `command = "`+jobtest.BuildProgram(t, "../testdata/copier")+`"`, 40, "")))
	var publisher string
	select {
	case publisher = <-reached:
	case <-time.After(harness.CommandTimeout()):
		t.Fatalf("nothing is being published: %s", server.Run("job", "explain", "killed").Stdout)
	}
	found := strings.Join(jobtest.ListFiles(t, filepath.Join(g.Dir, "results", "killed")), "\n")
	if strings.Contains(found, "manifest.json") || !strings.Contains(found, "/outputs/out/") {
		t.Errorf("got\n%s\nwant some outputs and no manifest", found)
	}
	if half := g.IncompleteUploads(t, "results"); len(half) != 1 {
		t.Errorf("got incomplete uploads %q, want one", half)
	}
	clients[publisher].Kill()
	release()
	server.MustRun("job", "wait", "killed")
	t.Logf("%d objects copied and published, the publisher killed in between, in %s", n+1, time.Since(start).Round(100*time.Millisecond))
	if remaining := g.IncompleteUploads(t, "results"); len(remaining) > 0 {
		t.Errorf("got incomplete uploads %q, want none", remaining)
	}
	if err := os.RemoveAll(filepath.Join(g.Dir, "results", ".sgwtmp")); err != nil { // the service's temporary files
		t.Fatal(err)
	}
	jobtest.CheckPublished(t, filepath.Join(g.Dir, "results"), "killed", want)
}

// TestPublishToDirectory: cancelled and failed runs publish nothing, and deleting a run keeps its publication.
func TestPublishToDirectory(t *testing.T) {
	t.Parallel()
	a, to := harness.StartDev(t), t.TempDir()
	publishJob := func(name, script string) string {
		return jobspec(t, jobtest.ShellJob(name, 3, script, fmt.Sprintf(`
  retry {
    attempts = 1
  }
  output "out" {
    path  = "/out"
    merge = "concat"
  }
  publish {
    to = "file://%s"
  }`, to)))
	}
	if r := a.Run("job", "run", "-id", "bad",
		publishJob("bad", "echo x > $SHEAF_OUTPUT_OUT/all; exit $SHEAF_PARTITION_INDEX")); r.Code != 3 {
		t.Errorf("got exit code %d, want 3\n%s", r.Code, r.Stderr)
	}
	if remaining := jobtest.ListFiles(t, to); len(remaining) > 0 {
		t.Errorf("failed run: got published files %q, want none", remaining)
	}
	r := a.Run("job", "run", "-id", "good", publishJob("good", "echo $SHEAF_PARTITION_INDEX > $SHEAF_OUTPUT_OUT/all"))
	if r.Code != 0 || !strings.Contains(r.Stderr, "published: file://"+to+"/good/manifest.json") {
		t.Errorf("got exit code %d, want 0 and the manifest's URL:\n%s", r.Code, r.Stderr)
	}
	want := map[string]string{"all": jobtest.SHA256Hex("0\n1\n2\n")}
	jobtest.CheckPublished(t, to, "good", want)
	a.MustRun("job", "delete", "good")
	a.MustRun("job", "delete", "bad")
	jobtest.CheckPublished(t, to, "good", want)
}
