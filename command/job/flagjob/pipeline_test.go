package flagjob

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// TestScriptFilesAreAttached: a task gets what its arguments name and what that imports, and nothing else.
func TestScriptFilesAreAttached(t *testing.T) {
	dir := treetest.Write(t, map[string]string{
		"p.hcl": "", "unused.py": "", "my table.txt": "unused",
		"src/main.py":         "# see p.hcl; nothing is unused\nimport os, helper\nfrom pkg.sub import (\n  a,\n)\n",
		"src/helper.py":       "import main",
		"src/pkg/__init__.py": "", "src/pkg/b.py": "", "src/pkg/sub/a.py": "from ..b import x",
	})
	job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"args": []any{"-c", "python ./src/main.py <'my table.txt'"}}}}
	b := &Builder{UI: &output.UI{Stderr: io.Discard}}
	attach(t, b, dir, job)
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

// TestGlobsAndDirectoriesAreAttached: however a script names files, they are sent, unless they are too large.
func TestGlobsAndDirectoriesAreAttached(t *testing.T) {
	half := strings.Repeat("x", jobspec.MaxFileBytes/2+1)
	dir := treetest.Write(t, map[string]string{
		"conf/a.cfg": "", "conf/b.txt": "", "p.awk": "", "lib/c.sh": "", "lib/r.sh": `. "$(dirname "$0")/c.sh"`,
		"big/1": half, "big/2": half, "out/old": "",
		"a.db": "", "a.db-wal": "1", "a.db-shm": "1",
	})
	if err := os.Mkdir(filepath.Join(dir, "conf/empty"), 0o755); err != nil {
		t.Fatal(err)
	}
	for script, want := range map[string]string{
		"for f in conf/*.cfg; do cat $f; done": "conf/a.cfg",
		`cat "conf/$${x}.cfg"`:                 "conf/a.cfg",
		"cat conf/*":                           "conf/a.cfg conf/b.txt",
		"[ -d conf ]":                          "conf/a.cfg conf/b.txt",
		"tool --dir=conf/":                     "conf/a.cfg conf/b.txt",
		"bash lib/r.sh":                        "lib/c.sh lib/r.sh",
		"sqlite3 a.db":                         "a.db a.db-wal",
		"tool *.db":                            "a.db a.db-wal",
		`eval 'db '\''.read p.awk'\'' "a b"'`:  "p.awk",
		"awk -fp.awk":                          "p.awk",
		"cat $PWD/p.awk":                       "p.awk",
		"cat big/*":                            "",
		"ls big":                               "",
		"mkdir conf; ls conf/* out * . # lib":  "",
		"echo big; find -name '*.awk'":         "",
	} {
		var stderr strings.Builder
		job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"args": []any{"-c", script}}}}
		b := &Builder{UI: &output.UI{Stderr: &stderr}, ResultDir: filepath.Join(dir, "out")}
		attach(t, b, dir, job)
		var got []string
		for _, f := range job.Task.Files {
			got = append(got, f.Path)
		}
		if slices.Sort(got); stderr.Len() > 0 {
			got = append(got, "warning")
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

func attach(t *testing.T, b *Builder, dir string, job *sheaf.Job) {
	t.Helper()
	src := jobspec.Source{Name: "p.hcl", Dir: dir}
	var err error
	if b.dir, err = b.newSpecDir(src, []*sheaf.Job{job}, true); err == nil {
		err = b.dir.AttachScripts(t.Context(), job, &job.Task, b.Env)
	}
	if err != nil {
		t.Fatal(err)
	}
}
