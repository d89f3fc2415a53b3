package jobs

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"image"
	"image/jpeg"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// kubo is an offline IPFS node.
type kubo struct {
	t       *testing.T
	program string
	repo    string
}

func newKubo(t *testing.T) *kubo {
	k := &kubo{t: t, program: harness.Tool(t, "ipfs"), repo: t.TempDir()}
	k.run("init", "--profile", "test")
	if !harness.Long { // so that a small directory has shards too
		k.run("config", "Import.UnixFSHAMTDirectorySizeThreshold", "1KiB")
	}
	return k
}

func (k *kubo) command(args ...string) *exec.Cmd {
	cmd := exec.Command(k.program, args...)
	cmd.Env = append(os.Environ(), "IPFS_PATH="+k.repo, "IPFS_TELEMETRY=off")
	return cmd
}

func (k *kubo) run(args ...string) string {
	k.t.Helper()
	var stderr bytes.Buffer
	cmd := k.command(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		k.t.Fatalf("ipfs %q: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// start starts the daemon, and returns the URL of its gateway.
func (k *kubo) start() (gateway *url.URL) {
	harness.StartDaemon(k.t, k.command("daemon", "--offline"))
	harness.WaitFor(k.t, "Kubo's gateway", func() bool {
		text, _ := os.ReadFile(filepath.Join(k.repo, "gateway"))
		gateway, _ = url.Parse(string(text))
		return gateway.Host != ""
	})
	return gateway
}

// countRequests returns the URL of a proxy for a gateway, and its number of requests.
func countRequests(t *testing.T, gateway *url.URL) (string, *atomic.Int64) {
	var requests atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(gateway)
	proxy.Transport = &http.Transport{MaxIdleConnsPerHost: 64}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL, &requests
}

// writeImages returns a directory with different images of 200 by 150 pixels.
func writeImages(t *testing.T, count int) string {
	dir, random := t.TempDir(), rand.NewChaCha8([32]byte{})
	for i := range count {
		picture, encoded := image.NewGray(image.Rect(0, 0, 200, 150)), bytes.Buffer{}
		_, _ = random.Read(picture.Pix[:1000])
		if err := jpeg.Encode(&encoded, picture, nil); err != nil {
			t.Fatal(err)
		}
		harness.WriteFile(t, filepath.Join(dir, fmt.Sprintf("image%05d.jpg", i)), encoded.String())
	}
	return dir
}

func thumbnailJob(t *testing.T, cid, glob string) string {
	return jobspec(t, fmt.Sprintf(`job "thumbnails" {
  input "photos" { source = "ipfs://%s" }
  split {
    glob       = %q
    batch_size = 100
  }
  shell = "mogrify -resize 100x100 -path thumbs photos/*.jpg"
  output "thumbs" {}
}`, cid, glob))
}

func checkThumbnails(t *testing.T, result string, want int) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(result, "outputs", "thumbs", "*.jpg"))
	if len(paths) != want {
		t.Fatalf("got %d thumbnails, want %d", len(paths), want)
	}
	for _, path := range paths {
		if c, err := jpeg.DecodeConfig(strings.NewReader(harness.ReadFile(t, path))); err != nil || c.Width != 100 {
			t.Fatalf("%s: got a width of %d and %v, want 100", path, c.Width, err)
		}
	}
}

// TestThumbnailsOfCID: 10,000 images in 10,978 blocks took 57,832 requests, and no task started.
func TestThumbnailsOfCID(t *testing.T) {
	t.Parallel()
	count := harness.Scale(300, 10_000)
	k, images := newKubo(t), writeImages(t, count)
	roots := []string{k.run("add", "-rQ", "--cid-version=0", images), k.run("add", "-rQ", "--cid-version=1", images)}
	gateway := k.start()
	for version, root := range roots {
		blocks := 1 + len(strings.Fields(k.run("refs", "-r", "-u", root)))
		check := func(where, glob string, matches int, start func(gateway string) func(args ...string) string) {
			proxy, requests := countRequests(t, gateway)
			result := t.TempDir()
			start(proxy)("job", "run", thumbnailJob(t, root, glob), "-o", result)
			checkThumbnails(t, result, matches)
			needed := blocks - (count - matches)
			t.Logf("CIDv%d %s %s: %d requests for %d blocks", version, glob, where, requests.Load(), needed)
			if got := int(requests.Load()); got > needed {
				t.Errorf("CIDv%d %s %s: got %d requests, want at most %d", version, glob, where, got, needed)
			}
		}
		local := func(gateway string) func(...string) string {
			c := harness.Command{Env: []string{"IPFS_GATEWAY=" + gateway}}
			return func(args ...string) string { return c.MustRun(t, append(args, "-local")...) }
		}
		cluster := func(gateway string) func(...string) string {
			return startCluster(t, 1, fmt.Sprintf("ipfs { gateways = [%q] }", gateway)).Leader().MustRun
		}
		check("with -local", "image*.jpg", count, local)
		check("with -local", "image0000?.jpg", 10, local)
		check("on a cluster", "image*.jpg", count, cluster)
	}

	// Without the variable, Kubo's own file names the gateway.
	c := harness.Command{Env: []string{"IPFS_PATH=" + k.repo, "IPFS_GATEWAY="}}
	if got := c.MustRun(t, "run", "ipfs://"+roots[0]+"/image0000[01].jpg", "--", "identify", "-format", "%w ", "{}"); got != "200 200 " {
		t.Errorf("agent run: got the widths %q, want two of 200", got)
	}
}

// TestDownloadsAreShown: while a node waited for its inputs, the status called its executions queued.
func TestDownloadsAreShown(t *testing.T) {
	t.Parallel()
	const size = 4 << 20
	gate := make(chan struct{})
	finish := sync.OnceFunc(func() { close(gate) })
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(size))
		w.Header().Set("ETag", `"1"`)
		if r.Method == http.MethodHead {
			return
		}
		_, _ = w.Write(make([]byte, size/2))
		select {
		case <-gate:
			_, _ = w.Write(make([]byte, size/2))
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(server.Close)
	t.Cleanup(finish)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	harness.WriteFile(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	a := harness.NewDev(t)
	a.Prepare = func(cmd *exec.Cmd) { cmd.Env = append(cmd.Environ(), "SSL_CERT_FILE="+ca) }
	a.Start()
	a.MustRun("job", "run", "-detach", "-name", "slow", "-input", server.URL+"/large:/in", "--", "true")
	harness.WaitFor(t, "the download in the status", func() bool {
		return strings.Contains(a.MustRun("job", "status", "slow"), "fetching inputs on dev: 0 of 1 files, 2")
	})
	if s := a.Status("slow"); s.Stuck != "" {
		t.Errorf("got a run that is stuck for %q, want one that makes progress", s.Stuck)
	}
	finish()
	a.MustRun("job", "wait", "slow")
}
