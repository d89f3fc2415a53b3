package resume

import (
	"strings"
	"testing"
)

// TestInputsInAnyPlace: a file is no less an input because it is below -o, an item, new, or above the project.
func TestInputsInAnyPlace(t *testing.T) {
	// edited runs a command three times, with an edit before the last.
	edited := func(setup, args, edit string) string {
		run := "agent run 'c/*' -resume -o o -- " + args + "; "
		return "mkdir -p o/s; " + setup + "; " + run + run + edit + "; " + run
	}
	for name, c := range map[string]struct{ line, stdout, want, absent string }{
		"named in -o": {line: edited("echo x >o/k", "'cp {} {out}; cat o/k'", "echo y >o/k"),
			stdout: "x\nx\nx\nx\ny\ny\n", want: `"o/k" was modified`, absent: "other file"},
		"glob in -o": {line: edited("echo x >o/s/k", "'cp {} {out}; cat o/s/*'", "echo y >o/s/l"),
			stdout: "x\nx\nx\nx\nx\ny\nx\ny\n", want: `"o/s/l" is new`, absent: "other file"},
		"script's file in -o": {line: edited("echo x >o/k; echo 'cat o/k; :' >s.sh", "sh s.sh {} {out}", "echo y >o/k"),
			stdout: "x\nx\nx\nx\ny\ny\n", want: `"o/k" was modified`},
		"module in -o": {line: edited("echo : | tee o/s.sh >o/u.sh", "sh o/s.sh {} {out}", "echo >>o/u.sh"), want: `"o/u.sh" was modified`},
		"other in -o":  {line: edited("echo >o/s/k", "cp {} {out}", "echo y >o/s/k"), want: `-resume: "o/s/k"` + "\n"},
		"named output": {line: edited("echo >o/a", "'cp {} {out}; : o/a o/*'", "echo y >o/a"), want: "1 to run", absent: "code changed"},
		"control": {line: edited("echo 'cat c/b' >s.sh", "sh s.sh {} {out}", "echo 3 >c/b"),
			stdout: "2\n2\n2\n2\n3\n3\n", want: `"c/b" was modified`},
		"edited control": {line: edited(`echo 'echo >>$1; : c/b' >s.sh`, "sh s.sh {} {out}", "echo 3 >c/b"),
			want: "1 to run", absent: "ignoring"},
		"new file": {line: edited(":", "cp {} {out}", "echo >.rc"), want: `-resume: ".rc"` + "\n"},
		"earlier log": {line: `for i in 1 2 3; do agent run 'c/*' -resume -- true 2>log$i; done; cat log? >&2`,
			want: "0 to run", absent: "other file"},
		"hard link": {line: edited(":", "ln {} {out}", ":"), want: "0 to run", absent: "changed"},
		"parent": {line: edited(`touch ../u.py ../v.py ../w.py; echo 'import v' >../u.py; `+
			`printf 'sys.path.insert(0, "..")\nimport os, u\n' >m.py`, "true m.py {} {out}", "echo | tee -a ../v.py >../w.py"),
			want: `("../v.py" was modified)`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := newProject(t, map[string]string{"c/a": "1\n", "c/b": "2\n"}).mustRun(`agent() { "$0" "$@"; }; ` + c.line)
			if got.Stdout != c.stdout || !strings.Contains(got.Stderr, c.want) || c.absent != "" && strings.Contains(got.Stderr, c.absent) {
				t.Errorf("got %q and %q, want %q and %q, and not %q", got.Stdout, got.Stderr, c.stdout, c.want, c.absent)
			}
		})
	}
}
