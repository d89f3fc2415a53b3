package page

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestRunServesPage: with -ui, a local run can be watched while it runs and after it has failed, at one address. Ctrl-C then ends the
// command with the run's exit code.
func TestRunServesPage(t *testing.T) {
	t.Parallel()
	needs.Programs(t, "tmux")
	dir := t.TempDir()
	tmux := func(args ...string) string {
		t.Helper()
		cmd := exec.Command("tmux", append([]string{"-f", os.DevNull, "-S", filepath.Join(dir, "tmux")}, args...)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir, "XDG_STATE_HOME="+dir, "XDG_CACHE_HOME="+dir)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("tmux %v: %v: %s", args, err, out)
		}
		return string(out)
	}
	waitScreen := func(pattern string) (match []string) {
		t.Helper()
		harness.WaitFor(t, "the screen shows "+pattern, func() bool {
			match = regexp.MustCompile(pattern).FindStringSubmatch(tmux("capture-pane", "-p", "-J"))
			return match != nil
		})
		return match
	}
	tmux("new-session", "-d", "sh", "-c",
		fmt.Sprintf(`trap : INT; %q run -ui -- 'until [ -e go ]; do sleep 0.05; done; exit 7'; echo "ended with $?"; cat`, harness.Binary))
	defer tmux("kill-server")
	address := waitScreen(`page: (http://\S+)/ui/run/bash\n`)[1]
	client, err := api.New(api.Config{Address: address})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	waitStatus := func(want string) {
		t.Helper()
		harness.WaitFor(t, "the run is "+want, func() bool {
			runs, _, err := client.Runs(t.Context(), api.Read{})
			return err == nil && len(runs) == 1 && string(runs[0].Status) == want
		})
	}
	waitStatus("running")
	write(t, filepath.Join(dir, "go"), "")
	if got := waitScreen(`page: (\S+) stays open`)[1]; !strings.HasPrefix(got, address+"/ui/run/") {
		t.Errorf("got %s, want the run's page at %s", got, address)
	}
	waitStatus("failed")
	tmux("send-keys", "C-c")
	if got := waitScreen(`ended with (\d+)`)[1]; got != "7" {
		t.Errorf("got exit code %s, want 7", got)
	}
}

// TestRunDescribesItselfToPage: a cluster's page shows every run, also one without -ui, and -ui leads to the run itself.
func TestRunDescribesItselfToPage(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	for i, flag := range []string{"-q", "-detach", "-ui"} {
		script := fmt.Sprintf(`echo {seed} "$HOME" | cat # %d`, i)
		r := a.Run("run", "-on", "cluster", "-shared-fs", flag, "-sweep", "seed=1", "--", script)
		if _, err := r.Output(); err != nil {
			t.Fatal(err)
		}
		run, _, err := a.API.Run(t.Context(), "bash", api.Read{})
		if err != nil {
			t.Fatal(err)
		}
		var got struct {
			Command  []string
			Title    string
			Detached bool
		}
		meta := run.Job.Meta["agent_run"]
		if json.Unmarshal([]byte(meta), &got) != nil || !slices.Contains(got.Command, script) || got.Detached != (flag == "-detach") {
			t.Errorf("%s: got the description %q, want the script %q, and detached only with -detach", flag, meta, script)
		}
		if got.Title != script {
			t.Errorf("%s: got the title %q, want %q", flag, got.Title, script)
		}
		if want := "page: " + a.Address + "/ui/run/" + string(run.ID) + "\n"; flag == "-ui" && !strings.Contains(r.Stderr, want) {
			t.Errorf("got stderr %q, want %q in it", r.Stderr, want)
		}
	}
}
