package flagjob

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// TestScriptFilesAreAttached: a task gets what its arguments name and what that imports, and nothing else.
func TestScriptFilesAreAttached(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"p.hcl": "", "unused.py": "", "my table.txt": "unused.py",
		"src/main.py":         "# see p.hcl; nothing is unused\nimport os, helper\nfrom pkg.sub import (\n  a,\n)\n",
		"src/helper.py":       "import main",
		"src/pkg/__init__.py": "", "src/pkg/b.py": "", "src/pkg/sub/a.py": "from ..b import x",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"args": []any{"-c", "python ./src/main.py <'my table.txt'"}}}}
	b := &Builder{UI: &output.UI{Stderr: io.Discard}}
	if err := b.attachScriptFiles(job, &job.Task, jobspec.Source{Name: "p.hcl", Dir: dir}); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range job.Task.Files {
		got = append(got, f.Path)
	}
	slices.Sort(got)
	want := []string{"my table.txt", "src/helper.py", "src/main.py", "src/pkg/__init__.py", "src/pkg/b.py", "src/pkg/sub/a.py"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
