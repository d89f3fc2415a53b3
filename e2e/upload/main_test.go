package upload

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const execOnly = `drivers = ["exec"]`

func TestMain(m *testing.M) { harness.Suite{Root: true, Containerd: true}.Main(m) }

// user runs commands against all servers of a cluster.
type user struct {
	harness.Command
	t *testing.T
}

func newUser(t *testing.T, c *harness.Cluster, env ...string) user {
	var addresses []string
	for _, s := range c.Servers {
		addresses = append(addresses, s.Address)
	}
	own := []string{"SHEAF_ADDR=" + strings.Join(addresses, ","), "XDG_CACHE_HOME=" + harness.TempDir(t)}
	return user{harness.Command{Env: append(append(c.Servers[0].Env(), own...), env...)}, t}
}

func (u user) upload(dir string) (got upload.Result) {
	u.t.Helper()
	if err := json.Unmarshal([]byte(u.MustRun(u.t, "input", "upload", "-json", dir)), &got); err != nil {
		u.t.Fatal(err)
	}
	return got
}

// shell runs a script in a task that has a source at /in, and returns what it prints.
func (u user) shell(source, script string) string {
	u.t.Helper()
	return u.MustRun(u.t, shellArgs(source, script)...)
}

func shellArgs(source, script string, flags ...string) []string {
	args := append([]string{"job", "run", "-unordered", "-input", source + ":/in"}, flags...)
	return append(args, "--", "sh", "-c", `cd "$SHEAF_INPUT_INPUT" && `+script)
}

// fails checks that a command fails, and that its message has all parts.
func (u user) fails(args []string, parts ...string) string {
	u.t.Helper()
	got := u.Run(args...)
	for _, part := range parts {
		if got.Code == 0 || !strings.Contains(got.Stderr, part) {
			u.t.Fatalf("agent %s: got exit code %d and\n%s\nwant an error with %q", strings.Join(args, " "), got.Code, got.Stderr, part)
		}
	}
	return got.Stderr
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// writeRandom writes a file of random bytes.
func writeRandom(t *testing.T, name string, size int64) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	f, err := os.Create(name)
	must(t, err)
	defer f.Close()
	var seed [32]byte
	for i := range seed {
		seed[i] = byte(rand.N(256))
	}
	random, b := rand.NewChaCha8(seed), make([]byte, min(size, 1<<20))
	_, _ = random.Read(b) // never fails
	for ; size > 0; size -= int64(len(b)) {
		_, _ = random.Read(b[:min(len(b), 16)])
		_, err := f.Write(b[:min(size, int64(len(b)))])
		must(t, err)
	}
}
