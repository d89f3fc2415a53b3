package results

import (
	"fmt"
	"io"
	"net/url"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// TestResultTree lists a result's directories a page at a time, and reads a joined file. A corrupt part is an error.
func TestResultTree(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	a := harness.StartDev(t)
	a.MustRun("job", "run", "-id", "tree",
		jobspec(t, jobtest.ShellJob("tree", 3, `cd /out; n=$SHEAF_PARTITION_INDEX; mkdir a; echo $n | tee a/$n a.txt a-$n > a0`,
			"output \"out\" {\n path = \"/out\"\n merge = \"concat\"\n}\n")))
	c, listed := a.API, ""
	for r := (api.Read{Params: url.Values{"per_page": {"2"}}}); ; {
		f, m, err := c.Folder(t.Context(), "tree", "out", r)
		if err != nil || f.Names != 6 || f.Files != 8 || f.Size != 24 {
			t.Fatalf("%+v, %v", f, err)
		}
		for _, e := range f.Entries {
			listed += fmt.Sprintf("%s:%d:%d ", e.Name, e.Files, e.Size)
		}
		if r.Params.Set("next_token", m.NextToken); m.NextToken == "" {
			break
		}
	}
	if want := "a-0:1:2 a-1:1:2 a-2:1:2 a.txt:1:6 a:3:6 a0:1:6 "; listed != want {
		t.Errorf("got %q, want %q", listed, want)
	}
	read := func(path string) (string, error) {
		body, err := c.MergedFile(t.Context(), "tree", path)
		if err != nil {
			return "", err
		}
		defer body.Close()
		content, err := io.ReadAll(body)
		return string(content), err
	}
	if content, err := read("out/a.txt"); err != nil || content != "0\n1\n2\n" {
		t.Errorf("%q, %v", content, err)
	}
	for _, path := range []string{"out/a", "out/b", "out", "other/a.txt"} {
		if _, err := read(path); sheaf.ClassOf(err) != sheaf.NotFound {
			t.Errorf("%s: %v", path, err)
		}
	}
	last, err := filepath.Glob(filepath.Join(a.DataDir, "client", "store", "runs", "*", "out", "2.1", "out", "a.txt"))
	if err != nil || len(last) != 1 {
		t.Fatal(last, err)
	}
	write(t, last[0], "9\n")
	if content, err := read("out/a.txt"); err == nil {
		t.Errorf("corrupt file: got %q, want an error", content)
	}
}
