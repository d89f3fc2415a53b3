package tasks

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestRejectionDuringSplit: with reuse a split waits for the module, and the first node's rejection used up its only attempt.
func TestRejectionDuringSplit(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t, "-clients", "2"), harness.TempDir(t)
	write(t, filepath.Join(dir, "junk.wasm"), "no module")
	r := a.Run("job", "run", jobspec(t, fmt.Sprintf(`job "junk" {
  reuse = true
  input "in" {
    source = %q
    mount  = "/in"
  }
  split { glob = "/*" }
  task "t" {
    driver = "wasm"
    config { module = "%[1]s/junk.wasm" }
  }
  retry { attempts = 1 }
}`, dir)))
	if r.Code != 3 || !strings.Contains(r.Stderr, "on dev, dev-2:") && !strings.Contains(r.Stderr, "on dev-2, dev:") {
		t.Errorf("got exit code %d and\n%s\nwant a failure on both nodes", r.Code, r.Stderr)
	}
}
