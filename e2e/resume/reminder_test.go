package resume

import (
	"strings"
	"testing"
)

// TestQuietChanges: changes after which -resume printed old results without a word, or with a false one.
func TestQuietChanges(t *testing.T) {
	const (
		script = `agent run c/a -resume -- sh s.sh; `
		refs   = `mkdir v1 v2; echo x >v1/g; echo y >v2/g; `
		copied = `agent run c/ -o o -- cp -Rp {}. {out}/; `
	)
	sum := func(flags string) string { return `agent run 'c/*' ` + flags + ` -- awk '{s+=$1} END{print s}' {}; ` }
	joined := func(text string) string {
		run := `agent run c/a -resume -- true m.py; `
		return `mkdir ../lib; echo >../lib/u.py; echo '` + text + `' >m.py; ` + run + "echo 1 >../lib/u.py; " + run
	}
	for name, c := range map[string]struct{ line, stdout, want, absent string }{
		"directory link": {line: refs + "ln -s v1 ref; echo 'cat ref/g' >s.sh; " + script + "ln -sfn v2 ref; " + script,
			stdout: "x\nx\n", want: `-resume: "ref", "ref/g"` + "\n"},
		"deep link": {line: refs + "mkdir d; ln -s ../v1 d/ref; echo : >s.sh; " + script + "ln -sfn ../v2 d/ref; " + script,
			want: `-resume: "d/ref"` + "\n"},
		"file link": {line: refs + "ln -s v1/g g; echo : >s.sh; " + script + "ln -sf v2/g g; " + script, want: `-resume: "g"` + "\n"},
		"same links": {line: refs + "ln -s v1 ref; ln -s v1/g g; echo : >s.sh; " + script + script + script,
			want: "0 to run", absent: "other file"},
		"other -n":         {line: sum("-n 2") + "echo 3 >c/c; " + sum("-n 3 -resume"), stdout: "3\n6\n", want: "-max-bytes has changed"},
		"other -max-bytes": {line: sum("-max-bytes 2B") + sum("-max-bytes 9B -resume"), stdout: "1\n2\n3\n", want: "repeating 2 tasks"},
		"after -only-failed": {line: sum("-max-bytes 2B") + sum("-n 2 -only-failed") + sum("-n 2 -resume"),
			stdout: "1\n2\n1\n2\n3\n"},
		"same size":      {line: sum("-n 2") + sum("-n 2 -resume"), stdout: "3\n3\n", want: "0 to run"},
		"silent batches": {line: `for n in 2 3; do agent run 'c/*' -n $n -resume -- true; done`, want: "0 to run"},
		"combined flags": {line: `for v in x y; do echo s/1/$v/p >../s.sed; agent run c/a -resume -- sed -nf../s.sed; done`,
			stdout: "x\ny\n"},
		"pathlib":       {line: joined(`Path(__file__).parent.parent/"lib"`), want: `u.py" was modified`},
		"file.path":     {line: joined(`source(file.path("..","lib","u.py"))`), want: `u.py" was modified`},
		"home":          {line: joined(`Path.home()/"lib"`), want: `u.py" was modified`},
		"joined home":   {line: joined(`join(expanduser("~"), "lib")`), want: `u.py" was modified`},
		"variable home": {line: joined(`join(os.environ["HOME"],"lib")`), want: `u.py" was modified`},
		"config of a script": {line: "echo x >../g; echo ../g >k; echo 'cat $(cat k)' >s.sh; " + script + "echo y >../g; " + script,
			stdout: "x\nx\n", want: `-resume: "../g"`},
		"built name": {line: "echo 1 >k.yaml; echo 'n=k; sed -i.bak s/1/2/ $n.yaml' >s.sh; " + script + script, want: `-resume: "k.yaml"`},
		"own numbered files": {line: `r() { agent run 'c/*' -n 2 -resume -- 'cat {} >p{#}'; }; touch c/{c,d}; r; touch c/0; r`,
			want: "5 to run", absent: `"p`},
		"skipped directory": {line: `mkdir c/d; agent run 'c/*' -- true`, want: `skips 1 directory, "c/d"; for directories, add 'c/*/'`},
		"meant directories": {line: `mkdir c/d; agent run 'c/*' 'c/*/' -- true; agent run 'c/**' -- true; ` +
			`cd c; agent run '*' -o d -- cp {} {out}`, absent: "skips"},
		"only a word": {line: joined(`print("lib")`), want: "0 to run"},
		"edited during the run": {line: "echo 1 >k.yaml; echo 'sed -i.bak s/1/2/ k.yaml' >s.sh; " + script + script,
			want: `by tasks or by you; if tasks read your edits, run without -resume: "k.yaml"` + "\n"},
		"logs": {line: "touch x.log all; echo 'echo >x.log; echo >>all; echo >new' >s.sh; " + script + script,
			want: "0 to run", absent: "by you"},
		"changed in both runs": {line: `echo 1 >k; r() { agent run c/a -resume -- 'touch k; : {}'; }; r; echo 2 >k; r`,
			want: "if they add to them", absent: "that they add to"},
		"read-only output": {line: "chmod 555 c; " + copied + "echo 3 >c/a; " + copied +
			"cat o/*/a; ls -ld o/* | cut -c-10; chmod -R u+w c o", stdout: "3\ndr-xr-xr-x\n"},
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
