package flagjob

import (
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// shellJob returns a job with the input "in", whose source is raw in dir.
func shellJob(dir, name, script string) *sheaf.Job {
	source := url.URL{Scheme: "file", Path: filepath.ToSlash(filepath.Join(dir, "raw"))}
	return &sheaf.Job{Name: name, Inputs: []sheaf.Input{{Name: "in", Source: source.String()}}, Outputs: []sheaf.Output{{Name: "res"}},
		Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "bash", "args": []any{"-c", script, "sheaf-shell"}}}}
}

// TestTextsNameFiles: what scripts in other languages and settings name is sent, and nothing else.
func TestTextsNameFiles(t *testing.T) {
	tree := map[string]string{"conf/a.json": "", "conf/x.ini": "", "conf/.env": "", "top.json": "", ".env": "", ".Rprofile": "",
		"out/1": "", "res/1": "", "scratch/1": "", ".sheafignore": "scratch", "README.md": "top.json", "my dir/a": "", "a=b": "",
		".aws/config": "", "lib/m.py": "", "lib/__pycache__/m.pyc": "", "raw/1": ""}
	const both = "conf/a.json conf/x.ini"
	for _, c := range [][3]string{
		{"s.py", `glob.glob("conf/*.json")`, "conf/a.json"},
		{"s.py", `os.path.join("conf", "x.ini")`, "conf/x.ini"},
		{"s.py", `os.path.join(here, 'conf', name)`, both},
		{"s.py", `Path("conf").glob("*.json")`, "conf/a.json"},
		{"s.py", `Path("conf") / "x.ini"`, "conf/x.ini"},
		{"s.py", `open(f"conf/{name}.ini")`, "conf/x.ini"},
		{"s.py", `sys.path.insert(0, "lib")`, "lib/m.py"},
		{"s.py", "x = conf # the conf\nd['conf'] = {'lib': re.compile('[a-z]*'), 1: '.', 2: '*'}", ""},
		{"s.py", `os.makedirs("conf"); os.listdir("conf")`, ""},
		{"s.py", `f("out", "raw", "res", "scratch", "in", ".e*", ".aws", "*.hcl")`, ""},
		{"s.py", "# see README.md", "README.md"},
		{"s.R", "#!/usr/bin/env Rscript\nlist.files(\"conf\")", ".Rprofile " + both},
		{"s.sh", `python3 -c 'print(glob("conf/*.ini"))'`, "conf/x.ini"},
		{"s.sh", "ls conf", both},
		{"s.sh", "mkdir -p conf # conf/", both},
		{"s.sh", "true # 'my dir/' a=b .aws/ conf/.env", "a=b my dir/a"},
		{"s.sh", "cat conf/.env", "conf/.env"},
		{"c.yml", "stop: conf/x.ini\nkeys: .env\nreads: raw/1\nlib: 1", "conf/x.ini"},
		{"c.yml", "dirs:\n  - conf\n", both},
		{"c.json", `{"lib": "conf/*.ini"}`, "conf/x.ini"},
	} {
		files := maps.Clone(tree)
		files[c[0]], files["p.hcl"] = c[1], ""
		dir := treetest.Write(t, files)
		var stderr strings.Builder
		job := shellJob(dir, "a", "tool "+c[0])
		attach(t, &Builder{UI: &output.UI{Stderr: &stderr}, ResultDir: filepath.Join(dir, "out")}, dir, job)
		var got []string
		for _, f := range job.Task.Files[1:] {
			got = append(got, f.Path)
		}
		if slices.Sort(got); strings.Join(got, " ")+stderr.String() != c[2] {
			t.Errorf("%s: got %q %s, want %q", c[1], got, &stderr, c[2])
		}
	}
}
