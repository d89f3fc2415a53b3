package results

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestLargeLogs: 20 MB of stdout from one partition, or 100 MB with -long, and many files from another arrive byte for byte. If a stderr
// exceeds the limit, the status, a warning and the manifest report how much is missing.
func TestLargeLogs(t *testing.T) {
	t.Parallel()
	const stderr = 12 << 20
	lines, files := harness.Scale(1_250_000, 6_250_000), harness.Scale(2_500, 70_000) // a line has 16 bytes
	a := harness.StartDev(t)
	out := filepath.Join(t.TempDir(), "result")
	script := fmt.Sprintf(`if [ $SHEAF_PARTITION_INDEX = 0 ]; then seq -f %%015.0f %d; head -c %d /dev/zero >&2
        else cd $SHEAF_OUTPUT_OUT; seq 1 %d | split -l 1 -a 4 - f; fi`, lines, stderr, files)
	r := a.Run("job", "run", "-id", "printed", "-o", out, jobspec(t, jobtest.ShellJob("printed", 2, script, jobtest.OutBlock)))
	if r.Code != 0 {
		t.Fatalf("got exit code %d, want 0\n%s", r.Code, r.Stderr)
	}
	want := sha256.New()
	w := bufio.NewWriter(want)
	for i := range lines {
		fmt.Fprintf(w, "%015d\n", i+1)
	}
	w.Flush()
	for _, name := range []string{"stdout", "partitions/0/stdout"} {
		f, err := os.Open(filepath.Join(out, name))
		if err != nil {
			t.Fatal(err)
		}
		got := sha256.New()
		if n, err := io.Copy(got, f); err != nil || hex.EncodeToString(got.Sum(nil)) != hex.EncodeToString(want.Sum(nil)) {
			t.Errorf("%s: got %d bytes, %v, want what was printed", name, n, err)
		}
		f.Close()
	}
	entries, err := os.ReadDir(filepath.Join(out, "outputs", "out"))
	if err != nil || len(entries) != files {
		t.Fatalf("got %d files, %v, want %d", len(entries), err, files)
	}
	for i, e := range entries { // split names them in order
		if got := read(t, out, "outputs", "out", e.Name()); got != fmt.Sprintln(i+1) {
			t.Fatalf("%s: got %q, want %d", e.Name(), got, i+1)
		}
	}

	const missing = stderr - 8<<20
	for source, content := range map[string]string{"the run": r.Stdout + r.Stderr, "status": a.MustRun("job", "status", "printed")} {
		if !strings.Contains(content, "4,194,304 bytes are missing in the stderr of partition 0") {
			t.Errorf("%s does not warn of missing bytes:\n%s", source, content)
		}
	}
	// The manifest reports it for the partition, and for all.
	if manifest := read(t, out, "manifest.json"); strings.Count(manifest, fmt.Sprintf(`"missing":%d`, missing)) != 2 {
		t.Error("the manifest does not say how many bytes are missing")
	}
}
