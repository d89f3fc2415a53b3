//go:build wasmpython

package tasks

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestWasmPython runs examples/wasm/python.hcl with the CPython that e2e/wasm-python has built in SHEAF_TEST_WASM_PYTHON.
func TestWasmPython(t *testing.T) {
	dir := harness.TempDir(t)
	shell := func(env []string, script string) string {
		t.Helper()
		cmd := exec.Command("bash", "-ec", script)
		cmd.Dir, cmd.Env = dir, append(append(os.Environ(), env...), "XDG_CACHE_HOME="+dir+"/cache", "PATH="+harness.Dir+":/usr/bin:/bin")
		out, err := cmd.Output()
		if x, ok := err.(*exec.ExitError); ok { //nolint:errorlint // Output returns it unwrapped
			t.Fatalf("%s: got %v\n%s%s", script, err, out, x.Stderr)
		}
		return strings.Join(strings.Fields(string(out)), " ")
	}
	example, _ := filepath.Abs("../../examples/wasm")
	shell(nil, `cp -r `+example+`/. "$SHEAF_TEST_WASM_PYTHON"/. .; mkdir -p lib/python3.13/site-packages
		cp -r /usr/lib/python3/dist-packages/tabulate* lib/python3.13/site-packages; printf 'import time\ntime.sleep(0.1)\n' >> words.py`)
	const (
		want  = "one.txt 4 two.txt 5"
		local = "agent job run -local python.hcl -o local > /dev/null; cat local/stdout; rm -r local"
		cache = "find cache/sheaf/wasm -type f -size +1M -printf '%p %T@'"
	)
	if got := shell(nil, local); got != want {
		t.Errorf("local: got %q, want %q", got, want)
	}
	compiled := shell(nil, cache)
	if got, after := shell(nil, local), shell(nil, cache); got != want || compiled == "" || after != compiled {
		t.Errorf("second run: got %q and the cache %q, want %q and the cache %q", got, after, want, compiled)
	}
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 2, ClientSettings: `drivers = ["wasm"]`})
	if got := shell(c.Leader().Env(), "agent job run -upload python.hcl -o cluster > /dev/null; cat cluster/stdout"); got != want {
		t.Errorf("cluster: got %q, want %q", got, want)
	}
}
