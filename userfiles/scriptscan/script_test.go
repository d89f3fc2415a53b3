package scriptscan

import (
	"slices"
	"strings"
	"testing"

	"github.com/bmatcuk/doublestar/v4"
)

func TestGlobs(t *testing.T) {
	for code, want := range map[string]string{
		`cat in/* ./ref/?.fa | wc -l`:                 "in/* ref/?.fa",
		`n=$(ls *.txt); find "$dir"/*.csv ../up/*`:    "*.csv *.txt up/*",
		`Path("in").glob("*.tsv")`:                    "*.tsv",
		`cat runs/*/log.txt runs/*/*.gz`:              "runs/* runs/*/*.gz",
		`from helpers import *; x = a * b; ls *`:      "",
		`curl -H "Accept: */*" $dir/*`:                "",
		`cat in/${s}*.fq "$s"_*.fq; glob(s + "*.a")`:  "",
		`glob(f"in/{name}*.fq")`:                      "",
		`case $1 in *.gz) zcat;; *.a|*.b) cat;; esac`: "",
		"case $1 in\n  *.gz) zcat;;\nesac":            "",
		`[[ $1 == *.tif ]] && echo ${1%*.tif} # *.b`:  "",
	} {
		if got := strings.Join(NewCommand(code).Listings().Globs, " "); got != want {
			t.Errorf("%s: got %q, want %q", code, got, want)
		}
	}
}

func TestReadVariables(t *testing.T) {
	const makefile = ".PHONY: deploy\n%.n: %.csv\n\twc $<\ndeploy:\n\techo $(RATE)\n"
	const helper = "def option(name): return os.environ.get(name, 1)"
	for _, c := range []struct {
		files  []string // names and contents
		isRead bool
	}{
		{[]string{"a.py", `os.environ.get("RATE")`}, true},
		{[]string{"a.py", `os.environ.get("RATE")`, "b.sh", "export RATE=3; python a.py"}, false},
		{[]string{"a.py", helper + "\noption('RATE')"}, true},
		{[]string{"a.py", `option("RATE")`, "b.py", helper}, true},
		{[]string{"a.js", `const get = (key) => process.env[key]; get("RATE")`}, true},
		{[]string{"a.py", `row["RATE"]; os.environ["HOME"]; os.environ[key] = "1"; env[i].step()`}, false},
		{[]string{"a.py", `x = 1 # os.environ["RATE"]` + "\nprint(RATE)"}, false},
		{[]string{"a.csv", "$RATE"}, false},
		{[]string{"sub/Makefile", "RATE ?= 1\nall: ; echo $(RATE)"}, true},
		{[]string{"Makefile", "RATE := 1\nall: ; echo $(RATE)"}, false},
		{[]string{"a.sh", "echo $(RATE)"}, false},
		{[]string{"a.py", `e = os.environ; e.get("RATE")`}, true},
		{[]string{"a.py", `env = os.environ.copy(); row["RATE"]`}, false},
		{[]string{"Makefile", makefile, "a.sh", "make -s {.}.n"}, false},
		{[]string{"Makefile", makefile, "a.sh", "make deploy"}, true},
		{[]string{"Makefile", makefile, "a.sh", `make "$1"`}, true},
		{[]string{"Makefile", makefile + "all: deploy"}, true},
		{[]string{"Makefile", "deploy:\n\techo $(RATE)"}, true},
	} {
		var scripts []*Script
		for file := range slices.Chunk(c.files, 2) {
			if script := NewScript(file[0], file[1]); script != nil {
				scripts = append(scripts, script)
			}
		}
		if got := ReadVariables(scripts, []string{"RATE"}); (got != nil) != c.isRead {
			t.Errorf("%q: got %q, want it read: %t", c.files, got, c.isRead)
		}
	}
}

func FuzzScript(f *testing.F) {
	f.Add(`cat "$d"/../*.a; os.getenv(x, "A") $(A)`)
	f.Fuzz(func(t *testing.T, code string) {
		script := NewCommand(code)
		if read := ReadVariables([]*Script{script}, []string{"A"}); read != nil && !strings.Contains(code, "A") {
			t.Errorf("got %q, want nothing that the code lacks", read)
		}
		for _, glob := range script.Listings().Globs {
			if !doublestar.ValidatePattern(glob) {
				t.Errorf("got %q, want a valid pattern", glob)
			}
		}
	})
}
