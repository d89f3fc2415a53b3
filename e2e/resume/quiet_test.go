package resume

import (
	"regexp"
	"strings"
	"testing"
)

// reuseRule matches the line of every run that reuses an item.
var reuseRule = regexp.MustCompile(`(?m)^not compared: .*\n`)

// TestQuietNotes: -q hid what says that a result is stale or missing, and some such results got no note at all.
func TestQuietNotes(t *testing.T) {
	const (
		cat = `r 'c/*' -- cat; `
		// The directory d takes the place of m. Its files are older than the run.
		dirs = `mkdir m ../d; echo 1 >m/w; echo 2 >../d/w; `
		swap = `rm -r m; mv ../d m; `
		// The first task makes the change that the user would make during the run.
		editing = `echo 'eval "$(cat ../e)"; : >../e' >s.sh; r 'c/*' -- sh s.sh; r 'c/*' -- sh s.sh`
	)
	swapped := func(args string) string { return dirs + "r " + args + "; " + swap + "r " + args }
	for name, c := range map[string]struct{ line, stdout, want string }{
		"routine":    {line: cat + "echo 3 >c/c; " + cat, stdout: "1\n2\n1\n2\n3\n"},
		"other file": {line: "echo 1 >k; r c/a -- true; echo 2 >k; r c/a -- true", want: `-resume: "k"`},
		"variable":   {line: "r c/a -- true; K=1 r c/a -- true", want: "variables have changed"},
		"header":     {line: `printf 's1,x\ns2,y\n' >n.csv; r -rows n.csv -- true {1} {2}`, want: "gets no task"},
		"only failed": {line: `r 'c/*' -- true; echo 3 >c/a; "$0" run -q -only-failed 'c/*' -- true`,
			want: "1 item changed, but finished items run again only with -resume"},
		"no output": {line: `r 'c/*' -o o -- '[ {/} = a ] || cp {} {out}'`, want: "1 task succeeded without a file"},
		"pipeline": {line: `p() { printf 'job "j" {\nshell = "echo >o/x; exit %d"\noutput "o" {}\nretry { attempts = 1 }\n}' $1 >p.hcl
			"$0" run -q p.hcl -o out >/dev/null; }; p 0; ! p 1`, want: "out/j is out of date"},

		"replaced directory": {line: swapped("c/a -- true"), want: `-resume: "m/w"`},
		"said again":         {line: "{ " + swapped("c/a -- true") + "; } 2>/dev/null; r c/a -- true", want: `-resume: "m/w"`},
		"until it ran again": {line: "{ " + swapped("c/a -- true") + "; touch c/a; r c/a -- true; } 2>/dev/null; r c/a -- true"},
		"swapped directories": {line: dirs + "mv ../d n; r c/a -- true; mv m o; mv n m; r c/a -- true",
			want: `3 other files changed, appeared or disappeared`},
		"repointed link": {line: dirs + "mv m ..; ln -s ../m m; r c/a -- true; ln -sfn ../d m; r c/a -- true", want: `"m/w"`},
		"directory item": {line: swapped("m/ -- cat {}/w"), stdout: "1\n2\n"},
		"with":           {line: swapped(`c/a -with m -- 'cat $(echo w/m | rev); : {}'`), stdout: "1\n2\n", want: "code changed"},
		"named glob":     {line: swapped(`c/a -- 'cat m/*; : {}'`), stdout: "1\n2\n", want: "code changed"},
		"source file": {line: "mkdir m ../d; echo 1 >m/w.py; echo 2 >../d/w.py; r c/a -- true; " + swap + "r c/a -- true",
			want: `"m/w.py" was modified`},
		"new source file": {line: "mkdir ../d; echo 2 >../d/w.py; r c/a -- true; mv ../d m; r c/a -- true", want: `"m/w.py" is new`},

		"shared file":   {line: `echo 1 >a.yaml; echo 'echo 2 >a.yaml' >../e; ` + editing, want: `-resume: "a.yaml"`},
		"one of many":   {line: `echo 1 | tee a.yaml >b.yaml; echo 'echo 2 >a.yaml' >../e; ` + editing, want: `-resume: "a.yaml"`},
		"shared source": {line: `echo 1 >a.py; echo 'echo 2 >a.py' >../e; ` + editing, want: `"a.py" was modified`},
		"outputs":       {line: `echo 1 | tee a.sum >b.sum; echo 'echo 2 | tee a.sum >b.sum' >../e; ` + editing},
		"source outputs": {line: `echo 1 | tee a.js >b.js; echo 'echo 2 | tee a.js >b.js' >../e; { ` + editing +
			"; } 2>&1 | grep -c modified; :",
			stdout: "0\n"},

		"hidden path":     {line: `seq 9 | r -o o -- 'echo {} >{out}; [ {} != 8 ] || echo {out} >{out}'`, want: `"o/8" contains the`},
		"stem of a sweep": {line: `r -sweep C=0.1 -o o -- 'echo {out/.} >{out.}.t'; cat o/C=0.1.t`, stdout: "C=0.1\n"},
		"stem of a key":   {line: `touch v1.2_{a,b}.fq; r '*.fq' -group-by '(.*)_' -o o -- touch {out.}.t; ls o`, stdout: "v1.2.t\n"},
		"stem of a name":  {line: `touch s.fq c/s.fq; r '**/*.fq' -group-by '([^/]*)$' -o o -- touch {out.}.t; ls o`, stdout: "s.t\n"},
		"stem of a piece": {line: `r c/a -pipe -o o -- 'cat >{out.}.t'; ls o`, stdout: "a.000000.t\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := newProject(t, map[string]string{"c/a": "1\n", "c/b": "2\n"}).mustRun(`r() { "$0" run -q -j 1 -resume "$@"; }; ` + c.line)
			got.Stderr = reuseRule.ReplaceAllString(got.Stderr, "")
			if got.Stdout != c.stdout || !strings.Contains(got.Stderr, c.want) || c.want == "" && got.Stderr != "" {
				t.Errorf("got %q and %q, want %q and %q", got.Stdout, got.Stderr, c.stdout, c.want)
			}
		})
	}
}
