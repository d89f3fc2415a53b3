package resume

import (
	"strings"
	"testing"
)

// TestDoubts: every run that reuses an item states the doubts about it, with -resume as with -only-failed, until the item has run again.
func TestDoubts(t *testing.T) {
	// A task makes the change that the user would make during the run. No script spells out the files.
	const task = `eval "$(cat ../edit.log)"; : >../edit.log`
	const script = `'c/*' -- sh s.sh`
	for name, c := range map[string]struct{ before, run, during, after, want, renew string }{
		"edited file": {before: "echo 1 >k", run: script, after: "echo 2 >k", want: `-resume: "k"`},
		"among many": {before: "echo 1 >z.yaml", run: script, after: "echo 2 | tee z.yaml f{1..3}.png",
			want: `-resume: "z.yaml", "f1.png"`},
		"new file":      {run: script, after: "echo 2 >k", want: `-resume: "k"`},
		"deleted file":  {before: "echo 1 >k", run: script, after: "rm k", want: `-resume: "k"`},
		"deleted cache": {before: "echo '[ -e k ] || echo 1 >k' >t.sh", run: `'c/*' -- sh t.sh`, after: "r; rm k", want: `-resume: "k"`},
		"deleted index": {before: "echo '[ -e $1.i ] || echo 1 >$1.i' >t.sh", run: `'c/?' -- sh t.sh`,
			after: "touch c/a; r -resume; rm c/a.i", want: `-resume: "c/a.i"`},
		"file of one item that all read": {before: "echo 1 | tee {a,b}.dat; echo 'cat a.dat' >t.sh", run: `'c/*' -- sh t.sh {/}.dat`,
			after: "echo 2 >a.dat; r -resume", want: `-resume: "a.dat"`},
		"file of one command that all read": {before: `echo 1 >k.dat; echo 'cat k.dat' >t.sh; printf 'cat k.dat\nsh t.sh\n' >../list`,
			run: `-- {} <../list`, after: "echo 2 >k.dat; r -resume", want: `-resume: "k.dat"`, renew: "r"},
		"edited during": {before: "echo 1 >.env", run: script, during: "echo 2 >.env", want: `edits, run without -resume: ".env"`},
		"named file":    {before: "echo 1 >k", run: script + " k {}", during: "echo 2 >k", want: `made them, run without -resume: "k"`},
		"derived file":  {before: "echo 1 >c.a", run: script + " c.{/} {}", during: "echo 2 >c.a", want: `without -resume: "c.a"`},
		"item":          {run: script, during: "echo 3 >c/a", want: `use -resume: "c/a"`, renew: "touch c/a"},
		"all items":     {run: script, during: "echo 3 | tee c/a >c/b", want: `use -resume: "c/a", "c/b"`},
		"file in an item": {before: "mkdir -p d/{a,b}; echo >d/a/x", run: `'d/*/' -- sh s.sh`, during: "echo 3 >d/a/x",
			want: `"d/a/x"`, renew: "touch d/a/x"},
		"in all items": {before: "mkdir -p d/{a,b}; echo | tee d/{a,b}/x", run: `'d/*/' -- sh s.sh`, during: "echo 3 | tee d/a/x >d/b/x",
			want: `"d/a/x", "d/b/x"`, renew: "touch d/*/x"},
		"replaced in items": {before: "mkdir -p d/{a,b}; echo | tee d/{a,b}/x", run: `'d/*/' -- sh s.sh`, during: "sed -i s/^/3/ d/*/x",
			want: `"d/a/x", "d/b/x"`, renew: "touch d/*/x"},
		"whole column": {before: "(echo f; ls c/*) >r.csv", run: `-rows r.csv -- sh s.sh {f}`, during: "echo 3 | tee c/a >c/b",
			want: `"c/a", "c/b"`},
		"failed in an edit": {run: `'c/*' -- 'echo 3 >>{}; [ {/} = a -o -e ../go.log ]'`, after: "touch ../go.log; r -resume",
			want: `modified twice, because tasks ran again: "c/b"`, renew: "-"},
		"imported item": {before: "mkdir f; touch f/{a,common}.py", run: `'f/*' -- sh s.sh`, after: "echo 1 >f/common.py; r -resume",
			want: `extend them, run without -resume: "f/common.py"`, renew: "r"},
		"truncated":          {run: `'c/*' -- 'cat {} >>all'`, after: "rm all", want: "deleted or shorter", renew: "-"},
		"doubled":            {run: `'c/*' -- 'cat {} >>all'`, after: "touch c/a; r -resume", want: "results twice", renew: "rm all; r"},
		"login variable":     {run: `'c/*' -- 'echo $SSH_TTY {}'`, after: "export SSH_TTY=x", want: `-env NAME: "SSH_TTY"`, renew: "r"},
		"directory of items": {run: script + " c {}", after: "echo 3 >c/a; r -resume", want: "if each task reads them all", renew: "r"},
		"no output":          {run: `'c/*' -o o -- true {} {out}`, want: "without a file", renew: "-"},
		"one output":         {run: `'c/*' -- 'cat {} >all'`, want: "results may be lost", renew: "-"},

		"untouched": {run: script},
		"outputs": {before: "echo 1 | tee x.log {a,b}.sum >all.a", run: `'c/*' -- 'sh s.sh; cat {} >all.{/}'`,
			during: "echo 2 | tee x.log {a,b}.sum >new", after: "echo 'echo 3 >new' >../edit.log; r"},
		"redirected":     {run: `'c/*' -- 'echo 3 >{}'`},
		"in all dirs":    {before: "mkdir -p d/{a,b}", run: `'d/*/' -- cp c/a {}/res`, after: "touch d/a/x; r -resume", renew: "-"},
		"created in one": {before: "mkdir -p d/{a,b}", run: `'d/*/' -- sh s.sh`, during: "echo 3 >d/a/x", renew: "-"},
		"streams":        {run: script, after: "r -resume >out1 2>err1; r -resume >out2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, map[string]string{"c/a": "1\n", "c/b": "2\n", "s.sh": task})
			// sed removes the two lines that every such run prints.
			line := `r() { "$0" run -j 1 "$@" ` + c.run + `; }; notes() { r "$@" 2>&1 >/dev/null | sed '1d; 2{/not compared/d}'; echo ==; }
				` + c.before + "\necho '" + c.during + "' >../edit.log; r >/dev/null\n{ :\n" + c.after + "\n} >/dev/null\n" +
				"notes -resume; notes -only-failed; notes -resume\n"
			if c.renew == "" {
				c.renew = "touch c/*"
			}
			if c.renew != "-" {
				line += "{ " + c.renew + "; r -resume; } >/dev/null; notes -resume"
			}
			for i, got := range strings.Split(strings.TrimSuffix(p.mustRun(line).Stdout, "==\n"), "==\n") {
				if i == 3 {
					c.want = ""
				}
				if !strings.Contains(got, c.want) || c.want == "" && got != "" {
					t.Errorf("reuse %d: got %q, want %q", i+1, got, c.want)
				}
			}
		})
	}
}
