package silence

import (
	"crypto/rand"
	"fmt"
	"io"
	"iter"
	"log"
	"maps"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, Tools: []string{"bash", "ssh", "sshd", "node", "runc"}}.Main(m)
}

// large is the size of a body that is cut in the middle.
const large = 4 << 20

func randomText(size int) string {
	var b strings.Builder
	for b.Len() < size {
		b.WriteString(rand.Text())
	}
	return b.String()[:size]
}

// checkRecovery runs a command in a new home, and checks that it prints want.
func checkRecovery(t *testing.T, env []string, want string, args ...string) {
	t.Helper()
	r := harness.Command{Env: append(env, "HOME="+harness.TempDir(t))}.Run(args...)
	if r.Code != 0 || !strings.Contains(r.Stdout, want) {
		t.Errorf("got exit code %d, %q and\n%s\nwant success and %q", r.Code, r.Stdout, r.Stderr, want)
	}
}

// checkStream reads a stream through a relay that falls silent after its header, and checks that the error names the relay.
func checkStream[T any](t *testing.T, target, route string, open func(*api.Client) iter.Seq2[T, error]) {
	address := startRelay(t, target, route, 600)
	client, err := api.New(api.Config{Address: "http://" + address})
	if err != nil {
		t.Fatal(err)
	}
	for _, lineErr := range open(client) {
		err = lineErr
	}
	if err == nil || !strings.Contains(err.Error(), address+" was silent for 30s") {
		t.Errorf("got %v, want the silence of %s", err, address)
	}
}

func TestSilentPeers(t *testing.T) {
	agent := harness.StartDev(t)
	target := strings.TrimPrefix(agent.Address, "http://")
	agent.MustRun("job", "run", "-exec", "-id", "done", "-count", "50", "--", "echo", "printed")
	through := func(t *testing.T, marker string, budget int64) string {
		return "http://" + startRelay(t, target, marker, budget)
	}

	bucket := s3test.Start(t, "lake")
	bucket.Put(t, "lake/large", randomText(large))
	for i := range 50 {
		bucket.Put(t, fmt.Sprint("lake/small/", i), "x")
	}
	bucketEnv := func(t *testing.T, marker string, budget int64) []string {
		return s3test.Env("http://" + startRelay(t, bucket.URL.Host, marker, budget))
	}

	var all sync.WaitGroup // t.Parallel would wait for a free CPU
	defer all.Wait()
	for kind, check := range map[string]func(*testing.T){
		"registry": silentRegistry,
		"via":      silentSSH,
		"bucket download": func(t *testing.T) {
			checkRecovery(t, bucketEnv(t, "GET /lake/large", large/2), fmt.Sprint(large), "run", "s3://lake/large", "--", "wc -c < {}")
		},
		"bucket listing": func(t *testing.T) {
			checkRecovery(t, bucketEnv(t, "prefix=small", 2000), strings.Repeat("x", 50),
				"run", "s3://lake/small/*", "-n", "50", "--", "cat")
		},
		"bucket upload": func(t *testing.T) {
			checkRecovery(t, bucketEnv(t, "PUT /lake/out/", large/2), "", "run", "-sweep", "x=a", "-o", "s3://lake/out", "--",
				fmt.Sprintf("head -c %d /dev/zero > {out}", large))
			if got := slices.Collect(maps.Values(bucket.Objects(t, "lake/out"))); !slices.Contains(got, string(make([]byte, large))) {
				t.Errorf("got %d other objects, want the output", len(got))
			}
		},
		"API header": func(t *testing.T) {
			checkRecovery(t, nil, "done", "job", "list", "-address", through(t, "GET /v1/jobs", 0))
		},
		"API body": func(t *testing.T) {
			address := through(t, "/partitions", 1000)
			r := harness.Command{}.Run("partition", "list", "-address", address, "done")
			if r.Code != 0 && !strings.Contains(r.Stderr, strings.TrimPrefix(address, "http://")+" was silent") {
				t.Errorf("got exit code %d and\n%s\nwant success, or the silence of %s", r.Code, r.Stderr, address)
			}
		},
		"API upload": func(t *testing.T) {
			dir := t.TempDir()
			harness.WriteFile(t, filepath.Join(dir, "file"), randomText(large))
			checkRecovery(t, nil, "", "job", "run", "-address", through(t, "PUT /v1/uploads/pack", 10_000), "-exec", "-upload",
				"-input", dir+":/in", "--", "sh", "-c", "test -s $SHEAF_INPUT_INPUT/file")
		},
		"ended": func(t *testing.T) {
			client, err := api.New(api.Config{Address: through(t, "/ended", 1000)})
			count := 0
			if err == nil {
				err = client.Ended(t.Context(), "done", api.EndedOptions{}, func(api.Ended) error { count++; return nil })
			}
			if err != nil || count != 50 {
				t.Errorf("got %d partitions and %v, want 50", count, err)
			}
		},
		"events": func(t *testing.T) {
			checkStream(t, target, "/v1/events", func(c *api.Client) iter.Seq2[api.EventLine, error] {
				return c.Events(t.Context(), api.EventOptions{After: new(uint64)})
			})
		},
		"monitor": func(t *testing.T) {
			checkStream(t, target, "/v1/agent/monitor", func(c *api.Client) iter.Seq2[api.LogLine, error] {
				return c.Monitor(t.Context(), api.MonitorOptions{Level: "debug"})
			})
		},
		"page": func(t *testing.T) {
			jobtest.Browse(t, "silence.mjs", "PAGE="+through(t, "GET /v1/jobs?", 0), "TIMEOUT=180000")
		},
	} {
		all.Go(func() { t.Run(kind, check) })
	}
}

func silentRegistry(t *testing.T) {
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	host, image := server.Listener.Addr().String(), containerdtest.Build(t, containerdtest.Busybox(t))
	ref, err := name.ParseReference(host + "/tool")
	if err == nil {
		err = remote.Write(ref, image)
	}
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := image.Manifest()
	if err != nil {
		t.Fatal(err)
	}
	address := startRelay(t, host, "GET /v2/tool/blobs/"+manifest.Layers[0].Digest.String(), 100_000)
	checkRecovery(t, []string{"CONTAINERD_ADDRESS=/nonexistent"}, "pulled", "run", "-retries", "1", "-image", address+"/tool",
		"--", "echo", "pulled")
}

// silentSSH stops ssh, which is the relay between the command and the host.
func silentSSH(t *testing.T) {
	network, err := sshtest.Start(t.Context(), harness.TempDir(t), []string{""})
	if err != nil {
		t.Fatal(err)
	}
	defer network.Stop()
	dir := harness.TempDir(t)
	if err := os.Chown(dir, sshtest.User, sshtest.User); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "timeout", "180", "bash", "-c", `mkdir work; cd work
		agent run -via h1 -- 'echo started; sleep 5; echo finished' > ../out &
		until grep -q started ../out; do sleep 0.1; done
		pkill -STOP -P $! -x ssh; wait $! && cat ../out`)
	path := network.Bin + ":" + filepath.Dir(harness.Binary) + ":/usr/bin"
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TMPDIR=" + dir, "PATH=" + path}
	network.Enter(cmd)
	out, err := cmd.CombinedOutput()
	got := string(out)
	if err != nil || !strings.Contains(got, "lost the connection to h1") || !strings.HasSuffix(got, "started\nfinished\n") {
		t.Errorf("got %v and\n%s\nwant a second login, and the whole output", err, got)
	}
}
