package upload

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxMemory bounds the peak of the command and of each agent, whatever the size of the upload.
	maxMemory = 200 << 20
	// streams is how many packs the command sends concurrently.
	streams = 6
)

const digestFiles = `find -L . -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum`

// TestKills kills the command during an upload, and the leader during the next attempt. That continues, and ends with all files.
func TestKills(t *testing.T) {
	t.Parallel()
	type shape struct {
		name         string
		files, bytes int64
	}
	for _, size := range harness.Scale([]shape{{"short", 24, 4 << 20}}, []shape{{"many", 200_000, 100}, {"large", 4, 10 << 30 / 4}}) {
		t.Run(size.name, func(t *testing.T) {
			c := harness.StartCluster(t, harness.ClusterConfig{Servers: 3, Clients: 1, TLS: true, ACL: true, ClientSettings: execOnly})
			u, dir := newUser(t, c), harness.TempDir(t)
			for i := range size.files {
				writeRandom(t, filepath.Join(dir, fmt.Sprint(size.name, i%50), fmt.Sprint(i)), size.bytes)
			}
			leader := c.Leader()
			startUpload(u, c, dir).Kill()
			continued := startUpload(u, c, dir)
			leader.Kill()
			<-continued.Exited()
			if !continued.State().Success() {
				t.Fatalf("got %v after the leader was killed, want success\n%s", continued.State(), continued.Log())
			}
			got := u.upload(dir)
			if got.SentBytes != 0 || got.Bytes != size.files*size.bytes {
				t.Errorf("got %+v, want %d bytes and nothing sent", got, size.files*size.bytes)
			}
			stored, count := storedBytes(c)
			if limit := got.Bytes + 200*size.files + 2*streams*min(max(size.bytes, 1<<20), sheaf.MaxPackBytes); stored > limit {
				t.Errorf("got %d bytes in %d packs, want at most %d: only packs in flight are sent twice", stored, count, limit)
			}
			checkMemory(t, c, continued)
			want, err := exec.Command("sh", "-c", `cd "$0" && `+digestFiles, dir).Output()
			must(t, err)
			if got := u.MustRun(t, shellArgs(got.URL, digestFiles)...); got != string(want) {
				t.Errorf("got the digest %q of all files, want %q", got, want)
			}
		})
	}
}

// storedBytes returns the size and number of the packs on the client, including those that are being written.
func storedBytes(c *harness.Cluster) (bytes int64, count int) {
	files, _ := filepath.Glob(filepath.Join(c.Clients[0].DataDir, "client/store/runs/pack-*/out/*/pack/data"))
	for _, name := range files {
		if info, err := os.Stat(name); err == nil {
			bytes += info.Size()
		}
	}
	return bytes, len(files)
}

// startUpload starts the command, and returns once it has stored a pack: by then it has begun more than it sends concurrently.
func startUpload(u user, c *harness.Cluster, dir string) *harness.Process {
	_, before := storedBytes(c)
	cmd := exec.Command(harness.Binary, "input", "upload", dir)
	cmd.Env = append(os.Environ(), u.Env...)
	p := harness.StartDaemon(u.t, cmd)
	for _, count := storedBytes(c); count <= before+streams && p.Running(); _, count = storedBytes(c) {
		harness.Eventually(harness.Timeout, func() bool { _, now := storedBytes(c); return now > count || !p.Running() })
	}
	return p
}

func checkMemory(t *testing.T, c *harness.Cluster, command *harness.Process) {
	t.Helper()
	peaks := map[string]int64{"the command": command.State().SysUsage().(*syscall.Rusage).Maxrss << 10}
	for _, a := range c.All() {
		if a.Running() {
			status := harness.ReadFile(t, fmt.Sprintf("/proc/%d/status", a.Process().PID()))
			kib, err := strconv.ParseInt(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindStringSubmatch(status)[1], 10, 64)
			must(t, err)
			peaks[a.Name] = kib << 10
		}
	}
	for name, peak := range peaks {
		if t.Logf("peak memory of %s: %d MiB", name, peak>>20); peak > maxMemory {
			t.Errorf("got a peak of %d MiB in %s, want at most %d", peak>>20, name, maxMemory>>20)
		}
	}
}
