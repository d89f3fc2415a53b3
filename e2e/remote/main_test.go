package remote

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, Tools: []string{"bash", "git", "unshare", "nsenter", "setpriv"}}.Main(m)
}

const nobody = 65534

// site is a cluster, and a user who has the same ID as its clients.
type site struct {
	*harness.Cluster
	home string // the nodes cannot see it
	url  string // of a web server whose files contain their paths
	uid  int
	env  []string
}

func newSite(t *testing.T, uid int) *site {
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(r.URL.Path))
	}))
	t.Cleanup(web.Close)
	ca := filepath.Join(harness.TempDir(t), "web.pem")
	harness.WriteFile(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})))
	c, home := harness.StartRemoteCluster(t, uid, fmt.Sprintf("https %q {\n  private = true\n  ca_file = %q\n}", "127.0.0.1", ca))
	return &site{Cluster: c, url: web.URL, home: home, uid: uid, env: c.UserEnv()}
}

func TestWithRoot(t *testing.T) {
	t.Parallel()
	s := newSite(t, 0)
	t.Run("differential", s.testDifferential)
	t.Run("other user", s.testOtherUser)
	t.Run("outage", s.testOutage)
}

func TestWithoutRoot(t *testing.T) {
	t.Parallel()
	s := newSite(t, nobody)
	t.Run("differential", s.testDifferential)
	t.Run("histories", s.testHistories)
	t.Run("earlier results", s.testEarlierResults)
	t.Run("notices", s.testNotices)
	t.Run("numbers", s.testNumbers)
	t.Run("traces", s.testTraces)
	t.Run("scenarios", s.testScenarios)
	t.Run("partly shared", s.testPartlyShared)
}

// prelude precedes each script. $SIGNALS is a directory that the tasks see too. missed is remote, but prints only the flags that
// the warning about missed files suggests, and after "failed:" those that the failure of a task suggests.
const prelude = `
set -u
mkdir -p home tmp work; export HOME=$PWD/home TMPDIR=$PWD/tmp; cd work
await() { until eval "$1"; do sleep 0.02; done; }
remote() { agent run -on cluster "$@"; }
missed() { remote "$@" 2>&1 > /dev/null |
	sed -n 's/^to send them, add \(.*\); if .*/\1/p; s/^ *to send it, add \(.*\); if .*/failed: \1/p' | sort -u | grep . || echo none; }
`

// newDir returns a new directory of the user below another.
func (s *site) newDir(t *testing.T, parent string) string {
	t.Helper()
	dir, err := os.MkdirTemp(parent, "")
	if err == nil {
		err = os.Chown(dir, s.uid, s.uid)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// shell runs a script as the user.
func (s *site) shell(t *testing.T, dir, script string) (stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", prelude+script)
	var out, errs strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, &out, &errs, harness.Timeout
	cmd.Env = append([]string{"PATH=" + filepath.Dir(harness.Binary) + ":/usr/bin:/bin", "LC_ALL=C", "SIGNALS=" + s.newDir(t, s.Shared)},
		s.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: uint32(s.uid), Gid: uint32(s.uid)}}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Run(); cmd.ProcessState.ExitCode() < 0 {
		t.Errorf("got %v, want the script to end", err)
	}
	return out.String(), errs.String()
}
