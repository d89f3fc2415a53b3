package resume

import "testing"

// once runs a command with the list L. Its tasks print in the order of their items.
const once = `once() { agent run -done L -j 1 "$@"; }; `

func TestDoneItems(t *testing.T) {
	const (
		groups = `once -group-by '(.)_' '?_?' -- echo {key}; `
		pay    = once + `pay() { printf '%s\n' $1 >t.csv; once -rows t.csv -o o "${@:2}" -- echo {to}; }; `
	)
	runScripts(t, map[string]script{
		"only successes": {line: once + `exits 3 once ./c/a c/b c/ -- test {} != c/b; sort L; ls -A`, stdout: "c\nc/a\nL\nc\n"},
		"nothing else is compared": {line: once + `once c/a -o o -- cp {} {out}; rm -r o; echo 3 >c/a; cp -r . ../copy; cd ../copy; ` +
			`once "$PWD/c/*" -- '` + announce + `'`, calls: "b", want: "1 of 2 items done, 1 to run"},
		"dry run":     {line: once + `echo c/a >L; once 'c/*' -dry-run -- cat; cat L`, stdout: "cat c/b\nc/a\n"},
		"no item":     {line: once + `cd c; echo a >L; once '*' -- echo`, stdout: "b\n"},
		"edited list": {line: once + `printf '\357\273\277./c/a\r\n\r\nc/' >L; once c/* c -- echo; tail -2 L`, stdout: "c/b\nc/\nc/b\n"},
		"odd names": {line: once + `for new in x y; do printf '%b\0' 'x\ny' x '"x"' '\377' h://a//b h://a/b $new | ` +
			`once -0 -- 'echo; : {}' | wc -l; LC_ALL=C sort -uo L L; done`, stdout: "6\n1\n", want: "1 duplicate"},
		"batches": {line: once + `seq 2 3 >L; seq 5 | once -n 2 -- echo; sort L | xargs`, stdout: "1 4\n5\n1 2 3 4 5\n"},
		"groups": {line: once + `touch {s,t}_{1,2}; ls s_* >L; ` + groups + "touch {s,t}_3; exits 2 " + groups, stdout: "t\n",
			want: "only a part"},
		"sweep": {line: once + `once -sweep a=1 -sweep b=x -- true; once -sweep b=x -sweep a=2,1 -- echo {a}{b}; ` +
			`exits 2 once -sweep a=1 -sweep b=x -sweep c=z -- echo`, stdout: "2x\n", want: "other columns"},
		"output not in place": {line: once + `exits 3 once 'c/*' -o o -- 'mkdir -p o/b/x; echo >{out}'; cat L`, stdout: "c/a\n"},
		"output of a listed item": {line: once + `for v in 1/z 2/z; do once -o o -- 'echo {} >{out//}/{/}' <<<$v; done; ` +
			"cat o/z o/.sheaf-kept-files/*/z", stdout: "2/z\n1/z\n"},

		"new column": {line: pay + `pay 'id,to 1,ann 2,ann'; pay 'to,note,id bob,,3 ann,x,2 ann,,1'; grep -c succeeded o/results.csv`,
			stdout: "ann\nann\nbob\n3\n"},
		"edited or new row": {line: pay + `pay 'id,to 1,ann'; exits 2 pay 'id,to 2,ann'; pay 'id,to 1,bob 2,ann' -done-by id`,
			stdout: "ann\nann\n", want: "cannot tell"},
		"spelling of a spreadsheet": {line: pay + `pay 'id,to 1,10.50 2,2026-03-04'; exits 2 pay 'id,to 1,10.5 2,2026-03-04'; ` +
			`exits 2 pay 'id,to 1,10.50 2,3/4/2026'; pay 'id,to 1,10.5 2,3/4/2026 3,7' -done-by id`, stdout: "10.50\n2026-03-04\n7\n",
			want: "-done-by"},
		"other directory": {line: once + `here=$PWD; load() { agent run -done $here/L -j 1 "$here/c/*" -- echo {/}; }; load; ` +
			`cd c; exits 2 load; cd /; exits 2 load; cd $here; load`, stdout: "a\nb\n", want: "cd /"},
		"spelling and an edit": {line: pay + `pay 'id,to,note 1,10.50,'; exits 2 pay 'id,to,note 1,10.5,paid'`, stdout: "10.50\n",
			want: "-done-by"},
		"other directory, relative list": {line: once + `once c/* -- echo; cd c; exits 2 agent run -done ../L "$PWD/*" -- echo`,
			stdout: "c/a\nc/b\n", want: "and write -done L"},
		"other directory, piped paths": {line: `here=$PWD; ` +
			`load() { printf "$here/c/%s\n" a gone | agent run -j1 -done $here/L -- echo {/}; }; ` +
			`load; cd /; exits 2 load`, stdout: "a\ngone\n", want: "cd /"},
		"other path of an item": {line: once + `ln -s c link; once link/a -- echo; exits 2 once c/a -- echo`, stdout: "link/a\n",
			want: "another path"},
		"CR as line end":        {line: once + `printf 'c/a\rc/b\r' >L; once c/* c -- echo; once c/* c -- echo`, stdout: "c\n"},
		"two rows with one key": {line: pay + `exits 2 pay 'id,to 1,ann 1,bob' -done-by id`, want: "two rows"},

		"other flags": {line: once + `for f in resume only-failed prune portable accept rerun checkpoint pipe records=lines; do ` +
			`exits 2 once -$f c/a -- cat 2>err; grep -qe -done err; done`},
		"vanished directory": {line: once + `mkdir p; for i in 1 2; do once -- rmdir -v <<<p/ | wc -l; done`, stdout: "1\n0\n"},
		"dropped sweep":      {line: once + `once c/a -sweep n=1 -- true; exits 2 once c/a -- echo`, want: "other columns"},
		"the table":          {line: `exits 2 agent run -done o/results.csv -o o -sweep n=1 -- echo`, want: "table of results"},
		"no items":           {line: once + `exits 2 once -- echo x`, want: "needs items"},
		"numbers":            {line: once + `exits 2 once c/a -- echo {#}; exits 2 once -o o -- 'echo {} >{out}' <<<x`, want: "numbered"},
		"forgotten list":     {line: `exits 2 agent run -done c/* -- echo; cat c/a`, stdout: "1\n", want: "looks like one of the items"},
	})
}

func TestDoneInterruptions(t *testing.T) {
	const (
		// After held, n=1 is listed, and the task of n=2 waits for the file go.
		held = once + `await() { until "$@"; do kill -0 $!; sleep 0.02; done; }; set -m
			"$0" run -done L -j 1 -sweep n=1..999 -o o -- 'echo n={n} >>began; echo old
				until [ {n} != 2 -o -e go ]; do sleep 0.02; done' >/dev/null 2>err & await grep -qs n=2 began; await test -s L; `
		draining = held + `kill -INT -$!; await grep -q 'Ctrl-C again' err; `
		killed   = held + `kill -9 $!; exits 137 wait $!; touch go; `
		again    = `once -sweep n=1..3 -o o -- 'echo new{n}'; `
		stopped  = `"n=2" was stopped, and may have taken effect`
	)
	runScripts(t, map[string]script{
		"Ctrl-C": {line: draining + `touch go; exits 130 wait $!; diff <(sort L) <(sort began); exits 1 grep 999 L; cat err >&2`,
			absent: "effect"},
		"second Ctrl-C": {line: draining + `kill -INT -$!; exits 130 wait $!; cat L; cat err >&2`, stdout: "n=1\n", want: stopped},
		"edit and second command": {line: draining + "exits 2 " + again + `sed -i 's/1/0/' L; touch go; exits 130 wait $!; head -2 L`,
			stdout: "n=0\nn=2\n", want: "another command"},
		"kill": {line: killed + `once -sweep n=2 -dry-run -- true 2>&1 | grep -c '"n=2" may have'; ` + again +
			"cut -d, -f1,4 o/results.csv | xargs; exits 1 test -e .sheaf-lock-L",
			stdout: "1\nnew2\nnew3\nn,last_line 1,old 2,new2 3,new3\n", want: `: "n=2" may have taken effect`},
		"torn line": {line: killed + "printf n=2 >>L; exits 2 " + again + "echo >>L; " + again, stdout: "new3\n", want: "cut off"},
	})
}
