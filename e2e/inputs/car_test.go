package inputs

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestContentAddressed: a directory is packed into a CAR file with a CID, and read by path from that file and from a
// gateway. A corrupted block is rejected because of its CID.
func TestContentAddressed(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	dir := t.TempDir()
	var want strings.Builder
	for i := range 30 {
		content := fmt.Sprintf("file %d\n", i)
		want.WriteString(content)
		write(t, filepath.Join(dir, fmt.Sprintf("in/%d/part %02d.txt", i/10, i)), content)
	}
	data := t.TempDir()
	valid := filepath.Join(data, "good.car")
	gateway := jobtest.StartIPFSGateway(t, valid)
	a := jobtest.StartCombined(t, jobtest.ExecOnly, fmt.Sprintf(`  file_root %q {
  }
  ipfs {
    gateways = ["http://127.0.0.1:1", %q]
  }`, data, gateway))
	root := strings.TrimSpace(a.MustRun("input", "pack", dir, "-o", valid))
	if again := strings.TrimSpace(a.MustRun("input", "pack", dir, "-o", valid)); again != root || !strings.HasPrefix(root, "bafybei") {
		t.Fatalf("got CIDs %q and %q, want the same CIDv1 twice", root, again)
	}
	bytes := []byte(read(t, valid))
	index := strings.Index(string(bytes), "file 17\n")
	bytes[index] = 'F'
	write(t, filepath.Join(data, "flipped.car"), string(bytes))
	job := func(source, glob string) string {
		return jobspec(t, fmt.Sprintf(`job "content" {
  input "in" {
    source = %q
    mount  = "/in"
  }
  split {
    glob       = %q
    batch_size = 7
  }
  task "cat" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "find /in -name '*.txt' | sort | tr '\\n' '\\0' | xargs -0 cat"]
    }
  }
  retry {
    attempts = 1
  }
}`, source, glob))
	}
	for _, c := range [][2]string{{"car://" + valid, "/in/*/*.txt"}, {"car://" + valid + "#/in", "/*"}, {"ipfs://" + root, "/*/*"},
		{"ipfs://" + root + "/in", "/*/*.txt"}} {
		out := filepath.Join(t.TempDir(), "result")
		a.MustRun("job", "run", "-o", out, job(c[0], c[1]))
		if got := read(t, out, "stdout"); got != want.String() {
			t.Errorf("%s %s: got stdout %q, want all files in order", c[0], c[1], got)
		}
	}
	for source, wantMessage := range map[string]string{
		"ipfs://not-a-cid":             "not a CID",
		"car://" + valid + "#/nothing": "nothing",
		"car:///etc/passwd":            "no directory in its configuration contains it",
	} {
		if r := a.Run("input", "preview", job(source, "/*")); r.Code == 0 || !strings.Contains(r.Stderr, wantMessage) {
			t.Errorf("%s: got exit code %d, want a failure and the expected message\n%s", source, r.Code, r.Stderr)
		}
	}
	// Cached blocks are identified by their CIDs; only the corrupted block is read from the corrupted file.
	other := strings.ReplaceAll(read(t, job("car://"+filepath.Join(data, "flipped.car"), "/in/*/*.txt")), `"content"`, `"flipped"`)
	fresh := jobtest.StartCombined(t, jobtest.ExecOnly, fmt.Sprintf("  file_root %q {\n  }", data))
	flipped, err := cid.Prefix{Version: 1, Codec: cid.Raw, MhType: 0x12, MhLength: 32}.Sum([]byte("file 17\n"))
	if err != nil {
		t.Fatal(err)
	}
	if r := fresh.Run("job", "run", jobspec(t, other)); r.Code != 3 || !strings.Contains(r.Stdout+r.Stderr, flipped.String()) {
		t.Errorf("corrupt block: got exit code %d, want 3 and the block's CID\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
}
