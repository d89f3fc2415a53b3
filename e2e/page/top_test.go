package page

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestTop uses `agent top` in a real terminal.
func TestTop(t *testing.T) {
	t.Parallel()
	needs.Programs(t, "tmux")
	a := harness.StartDev(t)
	a.Run("job", "run", "-id", "broken", "-count", "3", "-q", "--", "sh", "-c",
		`[ $SHEAF_PARTITION_INDEX != 1 ] || { echo fine; printf 'no \033[2Jgood\n' >&2; exit 3; }`)
	a.MustRun("job", "run", "-id", "working", "-q", "--", "true")
	if once := a.MustRun("top"); !strings.Contains(once, "1 failed, 1 succeeded") || !strings.Contains(once, "broken") ||
		strings.Contains(once, "\x1b") {
		t.Errorf("without a terminal: got\n%s\nwant both runs and no escape sequences", once)
	}

	socket := filepath.Join(t.TempDir(), "tmux")
	tmux := func(args ...string) string {
		t.Helper()
		cmd := exec.Command("tmux", append([]string{"-u", "-f", os.DevNull, "-S", socket}, args...)...)
		cmd.Env = append(os.Environ(), a.Env()...)
		cmd.Env = append(cmd.Env, "SHELL=/bin/sh") // the user may have no login shell
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("tmux %v: %v: %s", args, err, out)
		}
		return string(out)
	}
	tmux("new-session", "-d", "-x", "80", "-y", "24", fmt.Sprintf(`%q top; echo "exit code $?"; cat`, harness.Binary))
	defer tmux("kill-server")
	waitScreen := func(want string, keys ...string) {
		t.Helper()
		if len(keys) > 0 {
			tmux(append([]string{"send-keys"}, keys...)...)
		}
		screen := ""
		defer func() { t.Log(keys, "\n"+strings.ReplaceAll(screen, "\n\n", "\n")) }()
		harness.WaitFor(t, "the screen shows "+want, func() bool {
			screen = tmux("capture-pane", "-p")
			return strings.Contains(screen, want)
		})
	}
	waitScreen("> broken") // before the newer run that succeeded
	waitScreen("> working", "j")
	a.MustRun("job", "run", "-id", "later", "-q", "--", "true")
	waitScreen("1 failed, 2 succeeded") // while it runs, it is listed elsewhere
	waitScreen("> later", "k")          // the cursor stayed with its run
	waitScreen("1 of 3 runs: failed", "f")
	waitScreen("1 × partition 1: exit code 3", "Enter")
	waitScreen("stderr\n\nno \\x1b[2Jgood", "Enter")
	waitScreen("fine", "e")
	waitScreen("1 × partition 1", "Escape")
	waitScreen("1 of 3 runs: failed", "Escape")
	waitScreen("1 of 3 runs: ork", "f", "/", "orkq", "BSpace", "Enter")
	waitScreen("malformed filter", "/", " ==", "Enter")
	waitScreen("later", "Escape")
	waitScreen("Esc back", "n")
	waitScreen("1 node")
	tmux("resize-window", "-x", "10", "-y", "2")
	waitScreen("Esc back", "j")
	tmux("resize-window", "-x", "80", "-y", "24")
	a.Stop()
	waitScreen("not updated since")
	waitScreen("exit code 0", "q")
}
