package resume

import "testing"

// TestEarlierFilesInOut: tasks replace the files of their {out}, and leave all others in -o.
func TestEarlierFilesInOut(t *testing.T) {
	const (
		copying = `agent run 'c/*' -o o -- cp {} {out}; `
		kept    = `cat o/.sheaf-kept-files/*/a`
	)
	guarded := func(test string) string {
		return `mkdir o; echo mine >o/a; agent run c/a -o o -- '` + test + ` || cp {} {out}'; `
	}
	runScripts(t, map[string]script{
		"edited output": {line: copying + "echo mine >o/b; " + copying + "cat o/*", stdout: "1\n2\n", want: "kept in"},
		"other command": {line: copying + `agent run 'c/*' -o o -- tar rf {out} {}; tar tf o/a`, stdout: "c/a\n", quiet: true},
		"edited, and other items": {line: copying + "echo mine >o/a; cd c; agent run a -o ../o -- cp {} {out}; cd ..; " + kept,
			stdout: "mine\n"},
		"table of another command": {line: `for v in 1 2; do agent run -sweep n=1 -resume -o o -- "echo $v | tee {out}"; done; ls o`,
			stdout: "1\n2\nn=1\nresults.csv\n", absent: "was edited"},
		"other files": {line: `mkdir -p o/d; touch o/{a.ckpt,b_001,z,d/z}; ` + copying + "echo o/* o/d/*",
			stdout: "o/a o/a.ckpt o/b o/b_001 o/d o/z o/d/z\n", quiet: true},
		"in a directory": {line: `mkdir -p o/b; touch o/b/{p,q}; agent run c/b -o o -- 'rm -rf {out}; mkdir {out}; cp {} {out}/p'; ` +
			"ls o/b; cat o/b/p", stdout: "p\nq\n2\n"},
		"earlier step": {line: `agent run 'c/*' -o o -- 'cp {} {out}/m'; agent run 'c/*' -o o -- ls {out}/`,
			want: "2 tasks succeeded without a file"},
		"link":      {line: `mkdir o; echo old >x; ln -s ../x o/a; ` + copying + "cat x o/a", stdout: "old\n1\n", quiet: true},
		"own links": {line: `for i in 1 2; do agent run 'c/*' -o o -- ln -s $PWD/{} {out}; done; cat o/*`, stdout: "1\n2\n", quiet: true},
		"read-only": {line: `r() { agent run c/ -o o -- cp -Rp {}. {out}/; }; chmod 555 c; r; echo 3 >c/a; r; ` +
			"cat o/*/a; ls -ld o/* | cut -c-10; chmod -R u+w c o", stdout: "3\ndr-xr-xr-x\n"},

		"test -e":        {line: guarded(`[ -e {out} ]`) + kept, stdout: "mine\n", want: "use -resume"},
		"test -f":        {line: guarded(`mkdir -p {out//}; test -f "{out}"`) + kept, stdout: "mine\n"},
		"test -s":        {line: guarded(`[[ -s {} && -s {out}.x ]]`) + kept, stdout: "mine\n"},
		"test -nt":       {line: guarded(`[ {out} -nt {} ]`) + kept, stdout: "mine\n"},
		"test of result": {line: guarded(`cp {} {out}; [ -s {out} ]`) + "cat o/a o/.sheaf-kept-files/*/a", stdout: "1\nmine\n"},

		"fewer batches": {line: `mv c/a c/1; mv c/b c/2; for n in 1 2; do agent run 'c/*' -n $n -resume -o o -- 'cat {} >{out}.txt'; done`,
			want: `"o/2.txt" is left from a run with more batches`},
		"same batches": {line: `for i in 1 2; do agent run 'c/*' -n 2 -o o -- 'cat {} >{out}.txt'; done`, quiet: true},
		"subdirectory": {line: `mkdir c/s; echo 3 >c/s/a; for d in c c/s; do find $d -name a | agent run -resume -o o -- cp {} {out}; done`,
			want: `"o/a of c/a"`, absent: "to remove them"},
	})
}

// TestChangedLists: a run has other items than the one before it.
func TestChangedLists(t *testing.T) {
	const (
		copying = `r() { agent run "$@" -o o -- '` + announce + `cat {} | tee {out}'; }; `
		waiting = `run 'c/*' -resume -o o -- '` + announce + `cp {} {out}; [ {/} != w ] || cat ../fifo'`
		table   = ` | agent run -pipe -max-bytes 4K -- true; `
	)
	runScripts(t, map[string]script{
		"parts": {line: copying + `r c/a; r c/b -resume; r c/* -resume`, stdout: "1\n2\n1\n2\n", calls: "a b",
			want: "2 of 2 items done"},
		"table before a typo": {line: "r() { agent run -sweep n=1 -o o -- $1; }; r echo; exits 3 r false; " +
			"tail -1 o/.sheaf-kept-files/*/results.csv",
			stdout: "1\n1,succeeded,0,1\n"},
		"a line's number was taken": {line: "for v in x y x; do " +
			"echo $v | agent run -resume -accept -o o -- 'echo {} >{out}'; done; cat o/1",
			stdout: "x\n"},
		"fewer lines": {line: "for n in 3 1 0 3; do seq $n | agent run -resume -o o -- '" + announce + "echo >{out//}/{}.x'; done",
			calls: "1 2 3"},
		"fewer rows": {line: "for n in 3 1 3; do { echo n; seq $n; } >t.csv; " +
			"agent run -rows t.csv -resume -o o -- 'echo ran:{n} >&2; echo >{out}'; done", calls: "1 2 3"},
		"part without -resume": {line: copying + `r c/a; r c/b; r c/* -resume`, stdout: "1\n2\n1\n2\n", calls: "a a b",
			want: "1 of 2 items done"},
		"new item": {line: copying + `r 'c/*'; echo 3 >c/c; r 'c/*' -only-failed`, stdout: "1\n2\n1\n2\n",
			calls: "a b", want: "skipping 1 item"},
		"changed item": {line: copying + `r 'c/*'; echo 3 >c/a; r 'c/*' -only-failed`, stdout: "1\n2\n1\n2\n",
			calls: "a b", want: `"c/a" changed, but finished items run again only with -resume`},
		"added around a kill": {line: "agent " + waiting + `; mkfifo ../fifo; echo >c/w; "$0" ` + waiting +
			" 2>/dev/null & exec 3>../fifo; echo >c/new; kill -9 $!; exits 137 wait $!; exec 3>&-; rm c/w; " +
			"agent " + waiting + "; echo o/*", stdout: "o/a o/b o/new\n", calls: "a b new", want: "2 of 3 items done"},
		"commands": {line: `printf 'cat k\ncd c && cat ../k\nsh s.sh\n' >../list; echo 'cat k' >s.sh
			for i in 1 2; do echo $i >k; agent run -resume -- {} <../list; done`, stdout: "1\n1\n1\n2\n2\n2\n"},
		"sweep": {line: `echo 'echo ran:$1-$2 >&2; echo $2 >m$1' >s.sh
			for e in 10 20 20 10; do agent run -sweep s=1,2 -sweep e=$e -resume -- sh s.sh {s} {e}; echo $(cat m?); done`,
			stdout: "10 10\n20 20\n20 20\n10 10\n", calls: "1-10 1-10 1-20 2-10 2-10 2-20", want: "2 of 2 items done", absent: "warning"},
		"other destination": {line: `mkdir x y; for o in x y; do O=$o agent run 'c/*' -resume -- 'cat {} >$O/{/}'; done; cat x/* y/*`,
			stdout: "1\n2\n1\n2\n", absent: "warning"},
		"earlier logs": {line: `for i in 1 2 3; do agent run 'c/*' -resume -- '` + announce + `' 2>log$i; done; ` +
			"cat log1 log2 >&2; cat log3", calls: "a b", stdout: "2 of 2 items done, 0 to run\n"},
		"skipped directory": {line: `mkdir c/d; agent run 'c/*' -- true`, want: `skips 1 directory, "c/d"; for directories, add 'c/*/'`},
		"meant directories": {line: `mkdir c/d; agent run 'c/*' 'c/*/' -- true; agent run 'c/**' -- true; ` +
			`cd c; agent run '*' -o d -- cp {} {out}`, absent: "skips"},
		"table on stdin": {line: `seq -f %g,1 2000` + table, want: "-records csv"},
		"JSON on stdin":  {line: `seq -f '{"a":%g,"b":1}' 2000` + table, quiet: true},
	})
}
