package flagjob

import (
	"maps"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/treetest"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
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
		{"s.sh", "true # 'my dir/' a=b .aws/ conf/.env", ".aws/config a=b conf/.env my dir/a"},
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

const unseenRule = "tasks see only their inputs and the files that their job names"

// hintUnseen returns what a run of the first n jobs prints.
func hintUnseen(t *testing.T, dir string, n int, jobs ...*sheaf.Job) string {
	t.Helper()
	var stderr strings.Builder
	b := &Builder{UI: &output.UI{Stderr: &stderr}, ResultDir: filepath.Join(dir, "o/out")}
	src := jobspec.Source{Name: "p.hcl", Dir: dir}
	var err error
	b.dir, err = b.newSpecDir(src, jobs, true)
	for _, job := range jobs {
		if err == nil {
			err = b.attachScriptFiles(job, &job.Task, src)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	b.HintUnseen(jobs[:n])
	return stderr.String()
}

func TestHintUnseen(t *testing.T) {
	dir := treetest.Write(t, map[string]string{"p.hcl": "", ".git/HEAD": "", ".gitignore": "z.yml", ".sheafignore": "*.log", "x.log": "",
		"raw/1": "", "o/out/1": "", "a.txt": "", "d/1": "", "d/2": "", "z.yml": "", ".env": "", "s.py": `listdir("raw")`, "q.hcl": ""})
	const remedy = "; to send one, write # NAME in the job's shell\n"
	for scripts, want := range map[string]string{
		"true":                            ", not .env, z.yml, d/, a.txt and 1 more",
		"cat d/1 a.txt s.py .env z.yml":   ", not d/2, raw/",
		"cat d/1":                         ", not d/2, .env, z.yml, a.txt and 1 more",
		"# .env z.yml d/ a.txt s.py raw/": "",
		"cat .env z.yml|cat .env d a.txt": `, not s.py, z.yml (job "b") and 2 more`,
	} {
		var jobs []*sheaf.Job
		for i, script := range strings.Split(scripts, "|") {
			jobs = append(jobs, shellJob(dir, "ab"[i:i+1], script))
		}
		if got := hintUnseen(t, dir, len(jobs), jobs...); got != unseenRule+want+remedy {
			t.Errorf("%s: got %q, want %q", scripts, got, unseenRule+want+remedy)
		}
	}
}

// TestUnseenExamples: environments are named, but no rows, no image and no file of a job that -only leaves out.
func TestUnseenExamples(t *testing.T) {
	dir := treetest.Write(t, map[string]string{"s.tsv": "", "a.txt": "", "v/pyvenv.cfg": "", ".sheafignore": "v", ".rc": "", "i.tar": "",
		"b.py": "", "b.tsv": ""})
	a, b := shellJob(dir, "a", "true"), shellJob(dir, "b", "tool b.py")
	a.Split, b.Split = &sheaf.Split{Rows: &sheaf.Rows{File: "./s.tsv"}}, &sheaf.Split{Rows: &sheaf.Rows{File: "b.tsv"}}
	a.Task.Config["image"] = "docker-archive:" + filepath.ToSlash(filepath.Join(dir, "i.tar"))
	if got, want := hintUnseen(t, dir, 1, a, b), unseenRule+", not v/, .rc, a.txt;"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestUnseenOracle: in any tree, one line states the rule if a task is missing any file. Its examples are missing.
func TestUnseenOracle(t *testing.T) {
	paths := []string{"a.py", "b.sh", "s.csv", "d/1", "d/e/2", ".env", ".venv/pyvenv.cfg", "env/conda-meta/history", "node_modules/m",
		"__pycache__/c", ".git/HEAD", "q.hcl", "x.log", "raw/1", "res/1", "o/out/1", ".sheafignore"}
	rapid.Check(t, func(r *rapid.T) {
		subset := rapid.SliceOfDistinct(rapid.SampledFrom(paths), rapid.ID)
		files := map[string]string{}
		for _, p := range subset.Draw(r, "files") {
			if files[p] = "*.log"; strings.Contains(p, "env/") || p == "node_modules/m" {
				files[p+".more"] = "" // no job names all of an environment
			}
		}
		dir := treetest.Write(t, files)
		var jobs []*sheaf.Job
		for i := range rapid.IntRange(1, 3).Draw(r, "jobs") {
			jobs = append(jobs, shellJob(dir, "abc"[i:i+1], "cat "+strings.Join(subset.Draw(r, "named"), " ")))
			if rapid.Bool().Draw(r, "rows") {
				jobs[i].Split = &sheaf.Split{Rows: &sheaf.Rows{File: "s.csv"}}
			}
		}
		n := rapid.IntRange(1, len(jobs)).Draw(r, "selected")
		got := hintUnseen(t, dir, n, jobs...)
		var missing []string
		for p := range files {
			for _, job := range jobs[:n] {
				if !slices.ContainsFunc(job.Task.Files, func(f sheaf.JobFile) bool { return f.Path == p }) {
					missing = append(missing, p)
				}
			}
		}
		if len(missing) > 0 && (strings.Count(got, unseenRule) != 1 || strings.Count(got, "see") != 1) {
			r.Fatalf("got %q, want one line with the rule: tasks are missing %q", got, missing)
		}
		for _, m := range regexp.MustCompile(`, (?:not )?([^ ,;]*[./][^ ,;]*)`).FindAllStringSubmatch(got, -1) {
			if !slices.ContainsFunc(missing, func(p string) bool { return strings.HasPrefix(p, m[1]) }) {
				r.Fatalf("got %q, but every task has %s", got, m[1])
			}
		}
	})
}

func TestHintEmptyDirs(t *testing.T) {
	for glob, want := range map[string]bool{"*/": true, "*.d/": true, "*": true, "*/s_*": true, "*.txt": false, "**": false} {
		var stderr strings.Builder
		job := &sheaf.Job{Inputs: []sheaf.Input{{Source: "job://a/o"}}, Split: &sheaf.Split{Glob: glob}}
		(&Builder{UI: &output.UI{Stderr: &stderr}}).HintUnseen([]*sheaf.Job{job})
		if strings.Contains(stderr.String(), "empty directories") != want {
			t.Errorf("%s: got %q, want the clause: %t", glob, &stderr, want)
		}
	}
}

func TestHintParent(t *testing.T) {
	dir := treetest.Write(t, map[string]string{"a.py": `read("../conf/x.ini")`, "b.R": `file.path("..", "conf")`,
		"c.py": `print("wait.../")`})
	for script, want := range map[string]bool{"tool a.py": true, "tool b.R": true, "cat ../x": true, "tool c.py {1..3}": false} {
		var stderr strings.Builder
		b, job := &Builder{UI: &output.UI{Stderr: &stderr}}, shellJob(dir, "a", script)
		attach(t, b, dir, job)
		if b.HintUnseen([]*sheaf.Job{job}); strings.Contains(stderr.String(), "nothing above") != want {
			t.Errorf("%s: got %q, want the line about ../: %t", script, &stderr, want)
		}
	}
}

func TestHintSplit(t *testing.T) {
	dir := t.TempDir()
	for _, broadcast := range []bool{false, true} {
		var stderr strings.Builder
		b, job := &Builder{UI: &output.UI{Stderr: &stderr}}, shellJob(dir, "a", "true")
		job.Split, job.Inputs[0].Broadcast = &sheaf.Split{Glob: "*.txt"}, broadcast
		attach(t, b, dir, job)
		if b.HintLinks([]*sheaf.Job{job}); strings.Contains(stderr.String(), "only its own files") == broadcast {
			t.Errorf("broadcast %v: got %q", broadcast, &stderr)
		}
	}
}

func TestLinkWarnings(t *testing.T) {
	for want, scripts := range [][]string{
		{"find -L in -type f", "find in/ -type f", "find x -name in", "cp -rL in x", "cp -r x res", "cp -r in/. x", "tar chf x in",
			"du -sL in", "tar xf x -C res", "tar -cf x -C in .", "rsync -aL in x", "rsync -a x res", "ls in",
			"cd in; find . -type f", "echo find in", "grep -r x in", "grep -r . in", "grep -R x .", "grep x", `grep -r "$x" "$y"`,
			"rg x in", "rg -L x", "cat y | rg x | wc", "rg x <y"},
		{"find in -type f | wc -l", `n=$(find "./in")`, "find . -name x", "find -type f", "cp -r in x", "cp -a res x", "tar cf x in",
			"tar -czf x res", "du -sh in", "rsync -a in x", "ls -l in", "grep -r x . || true", "grep -rn x", "rg x >y", "rg -i x ./ | wc"},
	} {
		for _, script := range scripts {
			job := shellJob("/", "a", script)
			if got := linkWarnings(job, &job.Task); len(got) != want {
				t.Errorf("%s: got %q, want %d warnings", script, got, want)
			}
		}
	}
}
