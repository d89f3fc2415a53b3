package tasks

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestDriversAgree runs the demo's job on a part of Go's source, or with -long on all of it, with each driver and several batch sizes: the
// merged table is always the same, byte for byte. With SHEAF_BATCH_SIZES=1, it starts one container per file.
func TestDriversAgree(t *testing.T) {
	t.Parallel()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	source := filepath.Join(strings.TrimSpace(string(root)), harness.Scale("src/crypto", "src"))
	minFiles := harness.Scale(400, 5000) // for a meaningful comparison
	native := jobtest.BuildProgram(t, "../cmd/demo/linecount")
	program, err := os.ReadFile(native)
	if err != nil {
		t.Fatal(err)
	}
	linecount := containerdtest.Image{Ref: "sheaf.test/linecount:1", Files: map[string][]byte{"bin/linecount": program},
		Entrypoint: []string{"/bin/linecount"}}
	a := harness.StartDev(t)
	var want [sha256.Size]byte
	first := ""
	compare := func(t *testing.T, driver, sizes, config string) {
		for _, size := range strings.Split(cmp.Or(os.Getenv("SHEAF_BATCH_SIZES"), sizes), ",") {
			name := driver + "-" + size
			out := filepath.Join(t.TempDir(), name)
			a.MustRun("job", "run", "-id", name, "-o", out, jobspec(t, fmt.Sprintf(`
job "linecount" {
  input "source" {
    source = "file://%s"
    mount  = "/src"
  }
  split {
    glob       = "/**/*.go"
    batch_size = %s
  }
  task "count" {
    driver = %q
    config {
      %s
    }
  }
  output "counts" {
    path  = "/counts"
    merge = "concat"
  }
}`, source, size, driver, config)))
			table := []byte(read(t, out, "outputs", "counts", "counts.tsv"))
			if n := bytes.Count(table, []byte("\n")); n < minFiles {
				t.Fatalf("%s: got %d files, want at least %d", name, n, minFiles)
			}
			got := sha256.Sum256(table)
			if first == "" {
				first, want = name, got
			}
			if got != want {
				t.Errorf("%s: got digest %x, want that of %s, %x", name, got, first, want)
			}
			s := a.Status(name)
			t.Logf("%s: %d partitions in %s", name, s.Partitions.Total, s.Ended.Sub(s.Submitted))
			a.MustRun("job", "delete", name)
		}
	}
	t.Run("exec", func(t *testing.T) {
		needs.Root(t) // for its mounts
		compare(t, "exec", "7,1000", `command = "`+native+`"`)
	})
	compare(t, "wasm", "7,1000", `module = "`+jobtest.BuildWasm(t, "../cmd/demo/linecount")+`"`)
	t.Run("containerd", func(t *testing.T) {
		// A container takes as long as dozens of programs. `make e2e-single` starts one for each file.
		compare(t, "containerd", "70,1000", `image = "docker-archive:`+jobtest.ImageArchive(t, linecount)+`"`)
	})
}
