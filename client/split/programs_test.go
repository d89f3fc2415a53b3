package split

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestPrograms: an edit of a program on the node went unnoticed by reuse. An edit of a log must stay so.
func TestPrograms(t *testing.T) {
	files := map[string]string{
		"commented.py": "from app import (\n  a,  # parser (v2)\n  part,\n)\n", "dynamic.py": "importlib.import_module('util')\n",
		"star.py": "from all import *\n", "all/__init__.py": "__all__ = ['listed']\n", "all/listed.py": "",
		"continued.py": "import os, \\\n  util\n", "bom.py": "\ufeffimport util\n", "app/__main__.py": "import part\n", "app/part.py": "",
		"tool": "#!/bin/sh\n", "bin/helper": "\x7fELF\x00", "plain": "echo\n",
		"main.py": "import util\nfrom pkg.deep import x\n", "util.py": "\n",
		"imports.py": "import os, util as u\nfrom pkg import (\n  x,\n  sibling)\n", "pkg/__init__.py": "\n",
		"pkg/sibling.py": "from . import deep\nfrom ..far import *\n", "far.py": "\n",
		"opens.py":    "open('DIR/plain').read()\nopen('DIR/log', mode='a')\n",
		"pkg/deep.py": "\n", "with space.sh": "\n", "outer.sh": ". $(dirname $0)/inner.sh\necho >>DIR/log\n", "inner.sh": "\n", "log": "\n",
		"large": strings.Repeat("x", maxScriptBytes+1), "day.sh": "echo $SHEAF_PARAM_DAY\n", "count.sh": "echo $SHEAF_PARTITION_COUNT\n",
	}
	for _, c := range []struct {
		line    []string // the command and its arguments
		env     map[string]string
		home    bool // the task inherits HOME=DIR
		edited  string
		noticed bool
		warning string
	}{
		{line: []string{"DIR/tool"}, edited: "tool", noticed: true},
		{line: []string{"DIR/tool"}, edited: "plain"},
		{line: []string{"sh", "-c", "cat ~/plain"}, home: true, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", "cat ~/{log,plain}"}, home: true, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", `cat "$HOME"/pl{a..c}in`}, home: true, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", "cat DIR/{log,plain}"}, home: true, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", "cat DIR/{tool,plain}"}, edited: "tool", warning: "does not notice"},
		{line: []string{"sh", "-c", "$HOME/tool"}, home: true, edited: "tool", noticed: true},
		{line: []string{"sh", "-c", `cat "$${HOME}"/plain`}, home: true, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", ". ~/outer.sh"}, home: true, edited: "inner.sh", noticed: true},
		{line: []string{"sh", "-c", "python3 ~/main.py"}, home: true, edited: "util.py", noticed: true},
		{line: []string{"sh", "-c", "D=~/pkg; cat $D/../plain"}, home: true, edited: "plain", noticed: true},
		{line: []string{"python3", "-c", `f(Path.home()/"pkg"/"deep.py")`}, home: true, edited: "pkg/deep.py", warning: "/deep.py"},
		{line: []string{"python3", "-c", `listdir(join(environ["HOME"], "pkg"))`}, home: true, edited: "pkg/deep.py", warning: `/pkg"`},
		{line: []string{"sh", "-c", "cat ~/pl*"}, home: true, edited: "plain", warning: "does not notice"},
		{line: []string{"sh", "-c", "echo >>~/log; cat $PWD/log"}, home: true, edited: "log"},
		{line: []string{"sh", "-c", "cat $AT/plain"}, env: map[string]string{"AT": "DIR"}, edited: "plain", warning: "does not notice"},
		{line: []string{"helper"}, env: map[string]string{"PATH": "DIR/bin"}, edited: "bin/helper", noticed: true},
		{line: []string{"sh", "-c", "true && helper x"}, env: map[string]string{"PATH": "DIR/bin"}, edited: "bin/helper", noticed: true},
		{line: []string{"sh", "-e", "DIR/plain"}, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", "cd DIR; ./tool"}, edited: "tool", noticed: true},
		{line: []string{"sh", "-c", "sh $AT/plain"}, env: map[string]string{"AT": "DIR"}, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", "sh 'DIR/with space.sh'"}, edited: "with space.sh", noticed: true},
		{line: []string{"sh", "DIR/with space.sh"}, edited: "with space.sh", noticed: true},
		{line: []string{"sh", "DIR/outer.sh"}, edited: "inner.sh", noticed: true},
		{line: []string{"sh", "DIR/outer.sh"}, edited: "log"},
		{line: []string{"sh", "-c", `sh DIR/with\ space.sh`}, edited: "with space.sh", noticed: true},
		{line: []string{"sh", "-c", `echo >>DIR/with\ space.sh`}, edited: "with space.sh"},
		{line: []string{"sh", "-c", "awk -fDIR/plain"}, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", `awk -fDIR/with\ space.sh`}, edited: "with space.sh", noticed: true},
		{line: []string{"DIR/tool", "-fDIR/with space.sh"}, edited: "with space.sh", noticed: true},
		{line: []string{"DIR/tool", "-oDIR/log"}, edited: "log", warning: "does not notice"},
		{line: []string{"sh", "-c", "cat DIR/pl*"}, edited: "plain", warning: "does not notice"},
		{line: []string{"sh", "-c", "sh DIR/*/deep.p?"}, edited: "pkg/deep.py", warning: "does not notice"},
		{line: []string{"sh", "-c", "awk '/[0-9]/' DIR/bin/* DIR/missing/*"}, edited: "plain"},
		{line: []string{"python3", "DIR/main.py"}, edited: "util.py", noticed: true},
		{line: []string{"python3", "DIR/main.py"}, edited: "pkg/deep.py", noticed: true},
		{line: []string{"python3", "DIR/imports.py"}, edited: "util.py", noticed: true},
		{line: []string{"python3", "DIR/imports.py"}, edited: "pkg/__init__.py", noticed: true},
		{line: []string{"python3", "DIR/imports.py"}, edited: "pkg/deep.py", noticed: true},
		{line: []string{"python3", "DIR/imports.py"}, edited: "far.py", noticed: true},
		{line: []string{"python3", "-m", "pkg.deep"}, env: map[string]string{"PYTHONPATH": "DIR"}, edited: "pkg/deep.py", noticed: true},
		{line: []string{"sh", "-c", "PYTHONPATH=DIR python3 -c 'import util'"}, edited: "util.py", noticed: true},
		{line: []string{"sh", "-c", `export PYTHONPATH="$PYTHONPATH:DIR"; python3 -m util`}, edited: "util.py", noticed: true},
		{line: []string{"python3", "-c", "import sys; sys.path.insert(0, 'DIR'); import util"}, edited: "util.py", noticed: true},
		{line: []string{"python3", "DIR/continued.py"}, edited: "util.py", noticed: true},
		{line: []string{"python3", "DIR/commented.py"}, edited: "app/part.py", noticed: true},
		{line: []string{"python3", "DIR/star.py"}, edited: "all/listed.py", noticed: true},
		{line: []string{"python3", "DIR/dynamic.py"}, edited: "util.py", noticed: true},
		{line: []string{"python3", "DIR/bom.py"}, edited: "util.py", noticed: true},
		{line: []string{"python3", "DIR/pkg/link.py"}, edited: "util.py", noticed: true},
		{line: []string{"python3", "DIR/app"}, edited: "app/part.py", noticed: true},
		{line: []string{"sh", "-c", "cd DIR; python3 -c 'import util'"}, edited: "util.py", noticed: true},
		{line: []string{"python3", "DIR/opens.py"}, edited: "plain", noticed: true, warning: "/log"},
		{line: []string{"python3", "DIR/opens.py"}, edited: "log", warning: "/log"},
		{line: []string{"sh", "-c", "cd DIR; cat pl*"}, edited: "plain", warning: "does not notice"},
		{line: []string{"sh", "-c", "cd DIR; cat plain"}, edited: "plain", warning: "does not notice"},
		{line: []string{"DIR/tool", "--model", "DIR/pkg/"}, edited: "pkg/deep.py", warning: `/pkg"`},
		{line: []string{"sh", "-c", "grep -r . ~/pkg"}, home: true, edited: "pkg/deep.py", warning: `/pkg"`},
		{line: []string{"sh", "-c", "tar -CDIR/pkg -c ."}, edited: "pkg/deep.py", warning: `/pkg"`},
		{line: []string{"sh", "-c", "ls / /tmp /dev /usr/lib DIR/bin --out DIR/pkg"}, edited: "pkg/deep.py"},
		{line: []string{"sh", "-c", "cd DIR; echo >log"}, edited: "log"},
		{line: []string{"sh", "-c", "cat DIR/${row.f}"}, edited: "plain", warning: "does not notice"},
		{line: []string{"sh", "-c", `cat DIR/pl"$1"`}, edited: "plain", warning: `/pl*"`},
		{line: []string{"python3", "-c", `open("DIR/pl%s" % x)`}, edited: "plain", warning: `/pl*"`},
		{line: []string{"DIR/tool", "-x", "DIR/pla"}, edited: "plain", warning: `/pla*"`},
		{line: []string{"sh", "-c", `cat DIR/none"$1" >DIR/pl"$1"`}, edited: "plain"},
		{line: []string{"sh", "-c", "echo >DIR/${row.f}"}, edited: "plain"},
		{line: []string{"DIR/tool", "--model=DIR/large"}, edited: "large", noticed: true},
		{line: []string{"sh", "-c", "grep -f DIR/plain"}, edited: "plain", noticed: true},
		{line: []string{"sh", "-c", "wc -l DIR/log; echo >>DIR/log"}, edited: "log"},
		{line: []string{"sh", "-c", "echo | tee -a DIR/log"}, edited: "log"},
		{line: []string{"sh", "-c", "L=DIR/log; echo >>$L"}, edited: "log", warning: "does not notice"},
		{line: []string{"sh", "-c", "echo >>$1", "sh", "DIR/log"}, edited: "log", warning: "does not notice"},
		{line: []string{"DIR/tool", "--log", "DIR/log"}, edited: "log", warning: "does not notice"},
		{line: []string{"DIR/tool"}, env: map[string]string{"L": "DIR/log"}, edited: "log", warning: "does not notice"},
		{line: []string{"sh", "DIR/day.sh"}, edited: "day.sh", noticed: true, warning: "SHEAF_PARAM_DAY"},
		{line: []string{"sh", "DIR/day.sh"}, env: map[string]string{"SHEAF_PARAM_DAY": "x"}, edited: "log"},
		{line: []string{"sh", "DIR/count.sh"}, edited: "log", warning: "${partition.count}"},
	} {
		dir := t.TempDir()
		put := func(name, more string) {
			mode := os.FileMode(0o644)
			if name == "tool" || name == "bin/helper" {
				mode = 0o755
			}
			if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(files[name], "DIR", dir)+more), mode); err != nil {
				t.Fatal(err)
			}
		}
		for name := range files {
			put(name, "#1")
		}
		if err := os.Symlink("../bom.py", filepath.Join(dir, "pkg/link.py")); err != nil {
			t.Fatal(err)
		}
		var line []any
		for _, word := range c.line {
			line = append(line, strings.ReplaceAll(word, "DIR", dir))
		}
		job := &sheaf.Job{
			Split: &sheaf.Split{}, Parameters: []sheaf.JobParameter{{Name: "day"}}, Inputs: []sheaf.Input{{Mount: dir + "/bin"}},
			Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": line[0], "args": line[1:]}, Env: map[string]string{}},
		}
		for name, value := range c.env {
			job.Task.Env[name] = strings.ReplaceAll(value, "DIR", dir)
		}
		var sources source.Config
		if c.home {
			sources.TaskEnv = []string{"HOME=" + dir, "PWD=" + dir}
		}
		before, warnings, err := Fingerprinter(t.Context(), job, sources)
		if got := strings.Join(warnings, "\n"); err != nil || !strings.Contains(got, c.warning) || (got == "") != (c.warning == "") {
			t.Fatalf("%q: got the warnings %q, %v, want %q", c.line, got, err, c.warning)
		}
		put(c.edited, "#2")
		after, _, err := Fingerprinter(t.Context(), job, sources)
		if err != nil {
			t.Fatal(err)
		}
		if got := before.Programs != after.Programs; got != c.noticed {
			t.Errorf("%q: an edit of %s is noticed: got %v, want %v", c.line, c.edited, got, c.noticed)
		}
	}
}

// FuzzWords: no word is empty, and each is a part of the text, with or without its escapes.
func FuzzWords(f *testing.F) {
	f.Add(`cd "/a b" && ./tool --x=/y 2>>'/l'`)
	f.Fuzz(func(t *testing.T, content string) {
		for _, word := range words(content) {
			if word == "" || !strings.Contains(content, word) && !strings.Contains(unescaper.Replace(content), word) {
				t.Errorf("got the word %q, want a part of %q", word, content)
			}
		}
	})
}

// TestInheritedCode: a task reaches code through an exported function, and through a variable that only its script names.
func TestInheritedCode(t *testing.T) {
	dir, lib := t.TempDir(), t.TempDir()
	if err := os.WriteFile(dir+"/main.py", []byte("sys.path.append(os.environ['MY_LIB'])\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	fingerprint := func(step, other string) (sum [32]byte, warning string) {
		job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "bash", "args": []any{"-c", "step"}}}}
		f, warnings, err := Fingerprinter(t.Context(), job, source.Config{TaskEnv: []string{"MY_LIB=" + lib, "UNUSED=" + t.TempDir(),
			"BASH_FUNC_step%%=() { python3 " + dir + "/main.py " + step + "; }", "BASH_FUNC_other%%=() { " + other + "; }"}})
		if err != nil {
			t.Fatal(err)
		}
		return f.Programs, strings.Join(warnings, "\n")
	}
	first, warning := fingerprint("1", "a")
	if want := fmt.Sprintf(untrackedWarning, lib); warning != want {
		t.Errorf("got the warnings %q, want %q", warning, want)
	}
	if got, _ := fingerprint("1", "b"); got != first {
		t.Error("got another fingerprint after a change to an unused function, want the same")
	}
	if got, _ := fingerprint("2", "a"); got == first {
		t.Error("got the same fingerprint after a change to the function, want another")
	}
}
