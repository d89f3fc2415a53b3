package resume

import "testing"

// counted defines go, which runs $command with some flags and prints the tally. `stop ITEM FLAG...` is a go in which the task of that
// item interrupts the run, and neither finishes nor appears in the tally. Variables that begin with _ repeat nothing.
const counted = `go() { checked bash -c '_pid=$$ exec "$0" "$@"' "$0" run 'c/?' -j 1 -resume "$@" -- "[ {} != \"\$(printenv _stop)\" ] ||
	{ kill -INT \$(printenv _pid); sleep 600; }; ` + announce + `$command" 2>../err >../out
	` + tally + ` ../err; }
stop() { _stop=$1 exits 130 go "${@:2}"; }; `

// The tallies of runs with two tasks that stop at c/a and at c/b.
const (
	stoppedAtA = "2 to run\n"
	stoppedAtB = "2 to run: a\n"
)

// TestNeedlessRepeatsAreCheap: a success stays on record until another replaces it, and -accept and -rerun override the comparison.
func TestNeedlessRepeatsAreCheap(t *testing.T) {
	t.Parallel()
	const reads = counted + `command='cat co$(echo nf) {}'; echo 1 >conf; go; `
	const named = counted + `command='cat conf {} >{.}.out'; echo 1 >conf; go; `
	runScripts(t, map[string]script{
		"an edit is undone": {line: reads + `echo 2 >conf; stop c/a; stop c/a; echo 1 >conf; go; cat ../out`,
			stdout: both + stoppedAtA + stoppedAtA + none + "1\n1\n1\n2\n"},
		"a replaced success does not come back": {line: reads + `echo 2 >conf; stop c/b; echo 1 >conf; go; cat ../out`,
			stdout: both + stoppedAtB + onlyA + "1\n1\n1\n2\n"},
		"edits of a named file are undone": {line: named + `echo 2 >conf; stop c/a; echo 3 >conf; stop c/a; echo 1 >conf; go`,
			stdout: both + stoppedAtA + stoppedAtA + none},
		"a named file is ignored": {line: named + `echo 2 >conf; stop c/a; go -ignore conf; go`,
			stdout: both + stoppedAtA + none + both},
		"an edit that is not undone": {line: named + `echo 2 >conf; stop c/a; go; go`, stdout: both + stoppedAtA + both + none},
		"a variable is set back":     {line: counted + `command='echo $X'; X=1 go; X=2 stop c/a; X=1 go`, stdout: both + stoppedAtA + none},
		"a listed name is ignored": {line: counted + `command='ls >/dev/null'; go; touch 'my [1]'; stop c/a
			exits 1 grep -e -ignore ../err; go -ignore 'my \[1]'`, stdout: both + stoppedAtA + none},
		"a task with a shared file is not held": {line: counted + `command='cat conf >>log'; echo 1 >conf; go; echo 2 >conf; stop c/a
			echo 1 >conf; go`, stdout: both + stoppedAtA + both},
		"-rerun holds nothing": {line: reads + `stop c/a -rerun; exits 1 grep -c 'continue.*-rerun' ../err; go`,
			stdout: both + stoppedAtA + "0\n" + both},
		"-rerun spares consumed items": {line: counted + `command='[ {} = c/a ] || echo x >>{}'; go; exits 3 go -rerun; cat c/b`,
			stdout: both + onlyA + "2\nx\n"},
		"-rerun adds a trace": {line: counted + `command='cat co$(echo nf)'; echo 1 >conf; go -no-trace; echo 2 >conf
			go -no-trace; grep -c '"conf" changed.*-rerun' ../err; exits 2 go; grep -c '"conf" has changed' ../err
			go -rerun; echo 3 >conf; go`, stdout: both + none + "1\n\n1\n" + both + both},
		"-accept": {line: named + `echo 2 >conf; echo 3 >c/a; go -accept; go; cat c/?.out; echo 1 >conf; go`,
			stdout: both + onlyA + none + "2\n3\n1\n2\n" + both},
		"-accept with outputs": {line: named + `echo mine >c/a.out; rm c/b.out; go -accept; go; cat c/a.out`,
			stdout: both + onlyB + none + "mine\n"},
		"-accept after Ctrl-C": {line: named + `echo 2 >conf; stop c/a; echo half >c/a.out; go -accept; go`,
			stdout: both + stoppedAtA + onlyA + none},
		"-accept of an edited {out} after Ctrl-C": {line: counted + `command='cat conf >{out}'; echo 1 >conf; go -o out; echo 2 >conf
			stop c/a -o out; echo mine >out/b; go -o out -accept; cat out/b`, stdout: both + stoppedAtA + none + "mine\n"},
		"a named file was ignored once": {line: named + `go -ignore conf; go; echo 2 >conf; go -ignore conf; go`,
			stdout: both + none + none + none + both},
		"-accept without a trace": {line: counted + `command='cat {.}.meta >{.}.out'; touch c/{a,b}.meta; go -no-trace
			touch new.py; echo 2 >c/a.meta; go -accept; go; touch new.py; go`, stdout: both + none + none + both},
	})
}

// TestRolesOfFiles has what the oracle does not.
func TestRolesOfFiles(t *testing.T) {
	t.Parallel()
	runScripts(t, map[string]script{
		"a failed task shares a file": {line: counted + `command='echo {} >la$(echo st); [ {} = c/a ] || printenv _ok'
			exits 3 go; _ok=1 go; go`, stdout: both + onlyB + none},
		"a failed task has written a name of a listing": {line: counted + `command='ls; [ {} = c/a ] || ! touch core'
			exits 3 go; exits 3 go`,
			stdout: both + onlyB},
		"a lock that another task has met": {line: `echo 'echo ran:${1#c/} >&2; until [ $1 = c/a ] || [ -e lock ]; do sleep 0.02; done
			if (set -C; : >lock) 2>/dev/null; then until [ -e ../met ]; do sleep 0.02; done; sleep 0.5; rm lock
			else touch ../met; fi' >task
			for i in 1 2; do agent run 'c/?' -j2 -resume -ignore ../met -- sh task {} 2>&1 | ` + tally + "; done",
			stdout: both + none},
		"credentials": {line: counted + `mkdir ~/.docker; files=$(echo ~/.{pgpass,my.cnf,git-credentials,docker/config.json})
			echo "cat $files" >s; command='sh s'; for i in 1 2; do echo $i | tee $files >/dev/null; go; done`, stdout: both + none},
		"a file that was set aside": {line: counted + `d=d/.sheaf-replaced-edited-1; mkdir -p $d; echo >$d/x
			command='find d -type f | xargs cat'; go; go; rm -r $d; go`, stdout: both + none + both},
		"a directory before ..": {line: counted + `command='cat $(echo d)/../conf || true'; touch conf; go; mkdir d; go; go; rmdir d; go`,
			stdout: both + both + none + both},
		"a shared file of -with": {line: counted + `command='echo x >>db'; touch db; go -with db; go -with db; echo y >db; go -with db
			go -with db`, stdout: both + none + both + none},
		"a program's own state causes no warning": {line: counted + `command='f=~/; echo {} >$f.last; echo {} >>$f.log'
			go; exits 1 grep -c warning ../err
			rm ~/.{last,log}; go; exits 1 grep -c warning ../err`, stdout: both + "0\n" + none + "0\n"},
		"hidden files that the command names": {line: counted + `command='mkdir -p ~/.results; cp {} ~/.results/{/}'
			go; rm -r ~/.results; go`,
			stdout: both + both},
		"links to a large input and copies of it": {line: counted + `head -c 17M /dev/zero >big; command='head -c1 big b$(echo ig)'; go
			ln big link; go; cp -a big copy; mv copy big; go; touch big; go`, stdout: both + none + none + none},
		"probed and listed files are not read": {line: counted + `mkdir data; truncate -s 2M data/x; touch -a -d 2001-01-01 data/x
			command='ls -l data'; go; go; find data -type f -amin -60; touch -m data/x; go`, stdout: both + none + both},
		"a directory becomes readable": {line: counted + `mkdir -p d/e; chmod 0 d/e; command='ls d/$(echo e) || true'
			go; go; chmod 755 d/e; go`,
			stdout: both + none + both},
		"a server writes the outputs": {line: counted + `mkfifo ../in ../done
			while read f <../in; do echo x >$f; echo >../done; done >&- 2>&- &
			server=$!; command='echo {.}.o >../in; read x <../done'; go; go; rm c/a.o; go; kill $server
			exits 143 wait $server`, stdout: both + none + onlyA},
		"a task is not restarted after an update": {line: counted + `cp /bin/true id; chmod g+s id; echo >db; command='echo x 1<>db; ./id'
			exits 3 go; grep -c 'has changed "db"' ../err`, stdout: both + "1\n"},
		"the tracer dies": {line: counted + `command='[ {} = c/b ] ||
			{ t=$(grep TracerPid /proc/$$/status | cut -f2); kill -9 $t; while :; do :; done; }'
			exits 3 go; grep -c '1 of 2 failed' ../err; exits 1 grep -c 'without a trace' ../err; exits 3 go`,
			stdout: both + "1\n0\n" + onlyA},
	})
}

// TestSuggestedCommands: a pasted suggestion repeated finished tasks, was rejected, or named a folder that did not exist.
func TestSuggestedCommands(t *testing.T) {
	const paste = `eval "$(grep -o 'agent run .*' ~/err)"`
	runScripts(t, map[string]script{
		"after Ctrl-C": {line: `exits 130 agent run 'c/?' -j 1 -- '` + announce +
			`[ {/} = a -o -e ~/ok ] || { kill -INT $PPID; sleep 600; }' 2>~/err; touch ~/ok; echo 3 >c/a; ` + paste, calls: "b"},
		"with -portable": {line: "exits 3 agent run 'c/?' -resume -portable -- '" + announce + "grep -q 1 {} || ! mkdir ~/.cache' " +
			"2>~/err; " + paste, calls: "b"},
		"second name": {line: `ln -s "$0" ~/sheaf; mv c 'call agent events'; exits 3 ~/sheaf run 'call agent events/*' -- false`,
			want: "sheaf run", absent: "sheaf events"},
		"unknown flag": {line: "exits 2 agent run c/a gzip --best", want: "write -- before"},
	})
}
