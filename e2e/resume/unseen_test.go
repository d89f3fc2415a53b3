package resume

import (
	"strings"
	"testing"
)

// TestUnseenFiles: files that the command does not name, or that its tasks cannot see, changed without a word.
func TestUnseenFiles(t *testing.T) {
	const (
		cat     = `agent run 'c/*' -resume -- cat; `
		awk     = `agent run c/a -resume -- awk -f f.awk; `
		copying = `agent run 'c/*' -o o -- cp {} {out}; `
		waiting = `run 'c/*' -resume -o o -- 'cp {} {out}; [ {/} != w ] || cat ../fifo'`
		kept    = `cat o/.sheaf-replaced-*/a`
	)
	library := func(path string) string {
		return `mkdir ../lib; echo x >../lib/u.py; echo '{ getline k <("` + path + `" "/u.py"); print k }' >f.awk; ` +
			awk + "echo y >../lib/u.py; " + awk
	}
	guarded := func(test string) string {
		return `mkdir o; echo mine >o/a; agent run c/a -o o -- '` + test + ` || cp {} {out}'; `
	}
	for name, c := range map[string]struct{ line, stdout, want, absent string }{
		"library":          {line: library("../lib"), stdout: "x\ny\n", want: `u.py" was modified`},
		"absolute library": {line: library(`'"${PWD%/*}"'/lib`), stdout: "x\ny\n", want: `u.py" was modified`},
		"items in a library": {line: `mkdir ../l; echo 1 | tee ../l/a.sql >../l/b.sql; echo '1 # ../l' >f.awk; ` +
			`for i in 2 3; do echo $i >../l/b.sql; agent run '../l/*' -resume -- awk -f f.awk; done`,
			stdout: "1\n2\n1\n3\n", want: "1 to run", absent: "other file"},
		"work tree": {line: "mkdir .git lib sub; mv c sub; cd sub; echo >../lib/u.py; " + cat + "echo 1 >../lib/u.py; " + cat,
			stdout: "1\n2\n1\n2\n", want: `1 other file changed, appeared or disappeared since the finished items ran; ` +
				`if tasks read or write them, run without -resume: "../lib/u.py"`},
		"hidden": {line: "mkdir .git .conf .cache; w() { echo $1 | tee .env .conf/x .git/x >.cache/x; }; w 1; " + cat + "w 2; " + cat,
			stdout: "1\n2\n1\n2\n", want: `-resume: ".conf/x", ".env"` + "\n"},
		"deleted": {line: "echo >x; " + cat + "rm x; echo 3 >c/c; { " + cat + "} 2>/dev/null; " + cat,
			stdout: "1\n2\n1\n2\n3\n1\n2\n3\n", want: `-resume: "x"`},
		"deleted by a task": {line: `echo >x.t; echo 'rm -f ?.t' >s.sh; for i in 1 2; do agent run c/a -resume -- sh s.sh; done`,
			want: "0 to run", absent: "other file"},
		"added around a kill": {line: "agent " + waiting + `; mkfifo ../fifo; echo >c/w; "$0" ` + waiting +
			" & exec 3>../fifo; echo >c/new; kill -9 $!; wait; exec 3>&-; rm c/w; agent " + waiting,
			want: "1 to run", absent: "narrower glob"},
		"named after cd": {line: `printf 'cat k\ncd c && cat ../k\n' >../list
			for i in 1 2; do echo $i >k; agent run -resume -- {} <../list; done`, stdout: "1\n1\n2\n2\n"},
		"limit": {line: cat + cat, stdout: "1\n2\n1\n2\n",
			want: "0 to run\nnot compared: installed packages, other tasks' items, and most files that tasks read or write"},
		"quiet limit": {line: cat + `agent run 'c/*' -q -resume -- cat`, stdout: "1\n2\n1\n2\n", want: "not compared", absent: "0 to run"},
		"fewer batches": {line: `mv c/a c/1; mv c/b c/2; for n in 1 2; do agent run 'c/*' -n $n -resume -o o -- 'cat {} >{out}.txt'; done`,
			want: `"o/2.txt" is left from a run with more batches`},
		"same batches": {line: `for i in 1 2; do agent run 'c/*' -n 2 -o o -- 'cat {} >{out}.txt'; done`, absent: "is left"},
		"edited output": {line: copying + "echo mine >o/b; " + copying,
			want: `replaced 1 existing file in -o, such as "o/b"; tasks do not`},
		"repeated":       {line: copying + copying, absent: "replaced"},
		"other command":  {line: copying + `agent run 'c/*' -o o -- tar rf {out} {}`, want: "replaced 2 existing files"},
		"test -e":        {line: guarded(`[ -e {out} ]`) + kept, stdout: "mine\n", want: "use -resume", absent: "existing file in"},
		"test -f":        {line: guarded(`mkdir -p {out//}; test -f "{out}"`) + kept, stdout: "mine\n"},
		"test -s":        {line: guarded(`[[ -s {} && -s {out}.x ]]`) + kept, stdout: "mine\n"},
		"test -nt":       {line: guarded(`[ {out} -nt {} ]`) + kept, stdout: "mine\n"},
		"test of result": {line: guarded(`cp {} {out}; [ -s {out} ]`), want: "replaced 1 existing file", absent: "warning"},

		"new item": {line: cat + `echo 3 >c/c; agent run 'c/*' -only-failed -- cat`, stdout: "1\n2\n1\n2\n",
			want: "skipping 1 item", absent: "other file"},
		"no file of a batch": {line: `r() { agent run 'c/*' -n 2 -resume -- true; }; r; rm c/a; r`, want: "1 to run", absent: "first item"},
		"one line":           {line: `mkdir o; touch o/a.wc; ` + copying, want: `"o/a.wc"; to read or remove`},
		"parts": {line: `r() { agent run "$@" -o o -- cp {} {out}; }; r c/a; r c/b -resume; r c/* -resume`,
			want: "2 of 2 items done"},
		"part without -resume": {line: `r() { agent run "$@" -o o -- cp {} {out}; }; r c/a; r c/b; r c/* -resume`,
			want: "1 of 2 items done"},

		"earlier step": {line: `agent run 'c/*' -o o -- 'cp {} {out}/m'; agent run 'c/*' -o o -- ls {out}/`,
			want: `did not see 2 earlier files at or beside their {out}, such as "o/a/m"`},
		"leftover": {line: `mkdir -p o/b; touch o/b/{p,q} o/bb o/z; agent run 'c/*' -o o -- 'rm -rf {out}; mkdir {out}; cp {} {out}/p'`,
			want: `did not see 1 earlier file at or beside their {out}, such as "o/b/q"`},
		"sibling":        {line: `mkdir o; touch o/a.ckpt o/b_001; ` + copying, want: "did not see 2 earlier files"},
		"batches":        {line: `mkdir o; touch o/z; agent run 'c/*' -n 2 -o o -- cp {} {out}`, want: "did not see 1 earlier file "},
		"own results":    {line: copying + copying, absent: "did not see"},
		"reported once":  {line: `mkdir o; touch o/a.ckpt; { ` + copying + `} 2>/dev/null; ` + copying, absent: "did not see"},
		"written beside": {line: `mkdir o; touch o/z; agent run 'c/*' -o o -- 'cp {} {out}; cp {} o/{/}.log'`, absent: "did not see"},
		"foreign file": {line: `mkdir -p o/d; echo 1 | tee o/z o/.z >o/d/z; ` + copying,
			want: `did not see 1 earlier file at or beside their {out}, such as "o/z"`},
		"foreign once":   {line: `mkdir o; echo 1 >o/z; { ` + copying + `} 2>/dev/null; ` + copying, absent: "did not see"},
		"item removed":   {line: copying + "rm c/b; " + copying, absent: "did not see"},
		"in the project": {line: `mkdir w; cd w; echo 1 >z; agent run ../c/a -o . -- cp {} {out}`, absent: "did not see"},
		"among items":    {line: `echo 1 >c/z; agent run c/a c/b -o c -- cp {} {out}.x`, absent: "did not see"},
		"link":           {line: `mkdir o; echo old >x; ln -s ../x o/a; ` + copying, want: `replaced 1 link in -o, such as "o/a"`},
		"own links":      {line: `for i in 1 2; do agent run 'c/*' -o o -- ln -sr {} {out}; done`, absent: "replaced"},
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
