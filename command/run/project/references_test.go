package project

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/shellscript/shelltest"
)

func TestWhatCodeUses(t *testing.T) {
	t.Chdir(t.TempDir())
	create(t, map[string]string{"data/1.csv": "", "data/2.csv": "", ".git/HEAD": "", ".cache/w": "", "node_modules/opt/index.js": "",
		"Makefile": "all:\n\t@echo $(wildcard data/*.csv)\nclean:\n\trm -r .cache\n", "f.py": "from lib import u",
		"lib/u.py": "from . import v", "find.sh": "find . -type f",
		"lib/v.py": `glob("data/*.csv")`, "parent.py": "p.parent.glob(x)", "own.sh": "ls $(dirname $0)",
		"list.txt": "data/1.csv\ndata/2.csv\n", "list.py": `open("list.txt")`, "one.ini": "in = data/1.csv", "dir.ini": "in = data",
		"item.py": `open("data/1.csv")`, "walk.py": "os.walk(d)", "home.json": `{"dir":"~/data"}`,
		"git.py": `run(["git", "describe"])`, "cache.py": `open(".cache/w")`, "a.js": `require("opt"); require("fs")`})
	for command, want := range map[string]string{"make": `"data/*.csv" code`, "python3 f.py": `"data/*.csv" code`,
		"python3 -m f": `"data/*.csv" code`, "python3 parent.py": "parent code", "sh own.sh": "code", "sh find.sh": `"." code`,
		"python3 git.py": `".git" code`, "git describe": `".git"`, "git clone x": "", "python3 cache.py": `".cache" code`,
		"ls .cache": `".cache"`, "node a.js": `"node_modules" code`, "wc -l": "", "pytest": "code",
		"python3 list.py": `"list.txt" code`, "cat list.txt": `"list.txt"`, "cat one.ini dir.ini": `"one.ini"`, "cat home.json": `"~/data"`,
		"python3 walk.py dir.ini": `"dir.ini" code`, "python3 item.py": `"data/1.csv" code`} {
		tree := newTree(t)
		for _, item := range []string{"data/1.csv", "data/2.csv"} {
			tree.Omit(item)
			_, err := tree.AddItem(item)
			must(t, err)
		}
		must(t, tree.AddProject(".", true))
		tree.CheckScripts(strings.Fields(command), true)
		tree.CheckLine(command, true)
		var got []string
		for _, warning := range tree.Warnings() {
			line, _, _ := strings.Cut(warning, "\n")
			got = append(got, line[strings.Index(line, `"`):])
		}
		if tree.ListsParent() {
			got = append(got, "parent")
		}
		if tree.RunsCode() {
			got = append(got, "code")
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %s", command, got, want)
		}
	}
}

// TestScriptsThatReadAnItem: other tasks lack that file, however the script spells its use.
func TestScriptsThatReadAnItem(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, form := range append([]string{"echo > @@"}, shelltest.Reads...) {
		create(t, map[string]string{"a.fa": "", "s.sh": strings.ReplaceAll(form, "@@", "a.fa")})
		tree := newTree(t)
		tree.Omit("a.fa")
		_, err := tree.AddItem("a.fa")
		must(t, err)
		must(t, tree.AddProject(".", true))
		tree.CheckScripts([]string{"sh", "s.sh"}, true)
		if got := strings.Join(tree.Warnings(), "\n"); strings.Contains(got, `"a.fa"`) == (form == "echo > @@") {
			t.Errorf("%q: got the warnings %q", form, got)
		}
	}
}
