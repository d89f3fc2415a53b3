package e2e

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io/fs"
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
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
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

// fillBucket writes n objects of a few bytes below in/ to a bucket, and returns their digests by path.
func fillBucket(t *testing.T, g *s3test.Service, bucket string, n int) map[string]string {
	t.Helper()
	c := g.Client(t)
	want := map[string]string{}
	puts, ctx := errgroup.WithContext(t.Context())
	puts.SetLimit(16)
	for i := range n {
		name, content := fmt.Sprintf("%03d/object-%05d.txt", i/100, i), fmt.Sprintf("content of %d\n", i)
		want[name] = sha256Hex(content)
		puts.Go(func() error {
			_, err := c.PutObject(ctx, bucket, "in/"+name, strings.NewReader(content), int64(len(content)),
				minio.PutObjectOptions{DisableMultipart: true})
			return err
		})
	}
	if err := puts.Wait(); err != nil {
		t.Fatal(err)
	}
	return want
}

// copyJob returns a job that copies the objects of the bucket data to a path in the bucket results.
func copyJob(driver, config string, batch int, to string) string {
	return fmt.Sprintf(`job "copy" {
  input "in" {
    source = "s3://data/in/"
    mount  = "/in"
  }
  split {
    glob       = "/*/*.txt"
    batch_size = %d
  }
  task "copy" {
    driver = %q
    config {
      %s
    }
  }
  output "out" {
    path = "/out"
  }
  publish {
    to = "s3://results/%s"
  }
}`, batch, driver, config, to)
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

func sha256Hex(content string) string {
	sum := sha256.Sum256([]byte(content))
	return hex.EncodeToString(sum[:])
}

// checkPublished compares the files in a directory with the expected digests of one output's files. It must contain
// nothing else.
func checkPublished(t *testing.T, dir, run string, want map[string]string) {
	t.Helper()
	var manifest struct {
		Run, List  string
		Files      int
		ListSHA256 string `json:"list_sha256"`
	}
	if err := json.Unmarshal([]byte(read(t, dir, run, "manifest.json")), &manifest); err != nil {
		t.Fatal(err)
	}
	list := read(t, dir, run, manifest.List)
	if manifest.Run != run || sha256Hex(list) != manifest.ListSHA256 || manifest.Files != len(want) {
		t.Errorf("got manifest %+v, want %d files", manifest, len(want))
	}
	named := map[string]bool{"manifest.json": true, manifest.List: true, filepath.Join(filepath.Dir(manifest.List), "result.json"): true}
	lines := strings.Split(strings.TrimSpace(list), "\n")
	if len(lines) != len(want) {
		t.Errorf("got %d listed files, want %d", len(lines), len(want))
	}
	for _, line := range lines {
		var f struct{ Path, SHA256, Name string }
		if err := json.Unmarshal([]byte(line), &f); err != nil {
			t.Fatal(err)
		}
		named[f.Name] = true
		if got := sha256Hex(read(t, dir, run, f.Name)); got != want[f.Path] || f.SHA256 != got {
			t.Errorf("%s: got digest %s, listed as %s, want %s", f.Path, got, f.SHA256, want[f.Path])
		}
	}
	for _, path := range listFiles(t, dir) {
		if rel, ok := strings.CutPrefix(path, run+"/"); !ok || !named[rel] {
			t.Errorf("%s was left behind", path)
		}
	}
}

// listFiles lists the files below a directory.
func listFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		rel, err := filepath.Rel(dir, path)
		files = append(files, rel)
		return err
	})
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return files
}

// TestPublishToBucket: objects of one bucket are split, read by tasks and published to another, while every tenth
// request fails. All digests match, and nothing else remains there. SHEAF_OBJECTS sets the number of objects, and also
// enables the wasm and containerd drivers.
func TestPublishToBucket(t *testing.T) {
	t.Parallel()
	n := objectCount(t, 2000)
	copier := buildProgram(t, "./testdata/copier")
	configs := [][2]string{{"exec", `command = "` + copier + `"`}}
	if os.Getenv("SHEAF_OBJECTS") != "" {
		program, err := os.ReadFile(copier)
		if err != nil {
			t.Fatal(err)
		}
		image := containerdtest.Image{Ref: "sheaf.test/copier:1", Files: map[string][]byte{"bin/copier": program},
			Entrypoint: []string{"/bin/copier"}}
		configs = append(configs,
			[2]string{"wasm", `module = "` + buildWasm(t, "./testdata/copier") + `"`},
			[2]string{"containerd", `image = "docker-archive:` + imageArchive(t, image) + `"`})
	}
	g := s3test.Start(t, "data", "results")
	want := fillBucket(t, g, "data", n)
	a := startCombined(t, `drivers = ["exec", "wasm", "containerd"]`, s3test.ClientBlock(t, g.Proxy(t, failEveryTenth())))
	for _, c := range configs {
		start := time.Now()
		a.MustRun("job", "run", "-id", "copy-"+c[0], jobspec(t, copyJob(c[0], c[1], 100, c[0]+"/")))
		t.Logf("%s: %d objects copied and published in %s", c[0], n, time.Since(start).Round(100*time.Millisecond))
		if got, want := a.Status("copy-"+c[0]).Published, "s3://results/"+c[0]+"/copy-"+c[0]+"/manifest.json"; got != want {
			t.Errorf("%s: got %q, want %q", c[0], got, want)
		}
		checkPublished(t, filepath.Join(g.Dir, "results", c[0]), "copy-"+c[0], want)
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
	want := fillBucket(t, g, "data", n)
	large := strings.Repeat("0123456789abcde\n", 33<<20/16) // uploaded in three parts, and the first to be published
	want["00/large.txt"] = sha256Hex(large)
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
		clients[name] = startClient(t, server, name, execOnly, s3test.ClientBlock(t, endpoint))
	}
	c := server.API
	harness.WaitFor(t, "both clients are ready", func() bool {
		nodes, _, err := c.Nodes(t.Context(), api.Read{})
		return err == nil && len(nodes) == 2
	})
	start := time.Now()
	server.MustRun("job", "run", "-detach", "-id", "killed",
		jobspec(t, copyJob("exec", `command = "`+buildProgram(t, "./testdata/copier")+`"`, 40, "")))
	var publisher string
	select {
	case publisher = <-reached:
	case <-time.After(harness.CommandTimeout()):
		t.Fatalf("nothing is being published: %s", server.Run("job", "explain", "killed").Stdout)
	}
	found := strings.Join(listFiles(t, filepath.Join(g.Dir, "results", "killed")), "\n")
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
	checkPublished(t, filepath.Join(g.Dir, "results"), "killed", want)
}

// TestPublishToDirectory: cancelled and failed runs publish nothing, and deleting a run keeps its publication.
func TestPublishToDirectory(t *testing.T) {
	t.Parallel()
	a, to := harness.StartDev(t), t.TempDir()
	publishJob := func(name, script string) string {
		return jobspec(t, shellJob(name, 3, script, fmt.Sprintf(`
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
	if remaining := listFiles(t, to); len(remaining) > 0 {
		t.Errorf("failed run: got published files %q, want none", remaining)
	}
	r := a.Run("job", "run", "-id", "good", publishJob("good", "echo $SHEAF_PARTITION_INDEX > $SHEAF_OUTPUT_OUT/all"))
	if r.Code != 0 || !strings.Contains(r.Stderr, "published: file://"+to+"/good/manifest.json") {
		t.Errorf("got exit code %d, want 0 and the manifest's URL:\n%s", r.Code, r.Stderr)
	}
	want := map[string]string{"all": sha256Hex("0\n1\n2\n")}
	checkPublished(t, to, "good", want)
	a.MustRun("job", "delete", "good")
	a.MustRun("job", "delete", "bad")
	checkPublished(t, to, "good", want)
}
