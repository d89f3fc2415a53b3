package resume

import "testing"

// counted defines go, which runs $command with some flags and prints how many items it had to run. The task of the item that $stop names
// interrupts the run, and does not finish.
const counted = `go() { agent run 'c/?' -j 1 -resume "$@" -- "[ {} != \"\$(printenv stop)\" ] ||
	{ kill -INT \$(printenv pid); sleep 600; }; $command" 2>../err >../out &
	wait $!; sed -n 's/.* done, \([0-9]*\) to run.*/\1/p' ../err; }
agent() { pid=$BASHPID exec "$0" "$@"; }; set -m; `

// TestNeedlessRepeatsAreCheap: a success stays on record until another replaces it, and -accept and -rerun override the comparison.
func TestNeedlessRepeatsAreCheap(t *testing.T) {
	t.Parallel()
	const reads = counted + `command='cat co$(echo nf) {}'; echo 1 >conf; go; `
	const named = counted + `command='cat conf {} >{.}.out'; echo 1 >conf; go; `
	runScripts(t, map[string]script{
		"an edit is undone": {line: reads + `echo 2 >conf; stop=c/a go; stop=c/a go; echo 1 >conf; go; cat ../out`,
			stdout: "2\n2\n2\n0\n1\n1\n1\n2\n"},
		"a replaced success does not come back": {line: reads + `echo 2 >conf; stop=c/b go; echo 1 >conf; go; cat ../out`,
			stdout: "2\n2\n1\n1\n1\n1\n2\n"},
		"edits of a named file are undone": {line: named + `echo 2 >conf; stop=c/a go; echo 3 >conf; stop=c/a go; echo 1 >conf; go`,
			stdout: "2\n2\n2\n0\n"},
		"a named file is ignored":    {line: named + `echo 2 >conf; stop=c/a go; go -ignore conf; go`, stdout: "2\n2\n0\n2\n"},
		"an edit that is not undone": {line: named + `echo 2 >conf; stop=c/a go; go; go`, stdout: "2\n2\n2\n0\n"},
		"a variable is set back":     {line: counted + `command='echo $X'; X=1 go; X=2 stop=c/a go; X=1 go`, stdout: "2\n2\n0\n"},
		"a listed name is ignored": {line: counted + `command='ls >/dev/null'; go; touch 'my [1]'; stop=c/a go
			eval "go $(grep -o -e '-ignore .*' ../err)"`, stdout: "2\n2\n0\n"},
		"a file that other tasks read gets no hint": {line: counted + `command='f=co; [ {} = c/a ] && test -e ${f}nf || cat ${f}nf'
			touch conf; go; echo 2 >conf; go; grep -c -e -ignore ../err || true`, stdout: "2\n2\n0\n"},
		"a task with a shared file is not held": {line: counted + `command='cat conf >>log'; echo 1 >conf; go; echo 2 >conf; stop=c/a go
			echo 1 >conf; go`, stdout: "2\n2\n2\n"},
		"-rerun holds nothing": {line: reads + `stop=c/a go -rerun; grep -c 'continue.*-rerun' ../err; go`, stdout: "2\n2\n0\n2\n"},
		"-rerun spares consumed items": {line: counted + `command='[ {} = c/a ] || echo x >>{}'; go; go -rerun; cat c/b`,
			stdout: "2\n1\n2\nx\n"},
		"-rerun adds a trace": {line: counted + `command='cat co$(echo nf)'; echo 1 >conf; go -no-trace; echo 2 >conf; go
			grep -c '"conf" changed.*-rerun' ../err; go -rerun; echo 3 >conf; go`, stdout: "2\n0\n1\n2\n2\n"},
		"-accept": {line: named + `echo 2 >conf; echo 3 >c/a; go -accept; go; cat c/?.out; echo 1 >conf; go`,
			stdout: "2\n1\n0\n2\n3\n1\n2\n2\n"},
		"-accept with outputs": {line: named + `echo mine >c/a.out; rm c/b.out; go -accept; go; cat c/a.out`, stdout: "2\n1\n0\nmine\n"},
		"-accept after Ctrl-C": {line: named + `echo 2 >conf; stop=c/a go; echo half >c/a.out; go -accept; go`, stdout: "2\n2\n1\n0\n"},
		"-accept of an edited {out} after Ctrl-C": {line: counted + `command='cat conf >{out}'; echo 1 >conf; go -o out; echo 2 >conf
			stop=c/a go -o out; echo mine >out/b; go -o out -accept; cat out/b`, stdout: "2\n2\n0\nmine\n"},
		"a named file was ignored once": {line: named + `go -ignore conf; go; echo 2 >conf; go -ignore conf; go`,
			stdout: "2\n0\n0\n0\n2\n"},
		"-accept without a trace": {line: counted + `command='cat {.}.meta >{.}.out'; touch c/{a,b}.meta; go -no-trace
			touch new.py; echo 2 >c/a.meta; go -accept; go; touch new.py; go`, stdout: "2\n0\n0\n2\n"},
	})
}

// TestRolesOfFiles has what the oracle does not.
func TestRolesOfFiles(t *testing.T) {
	t.Parallel()
	const large = `head -c 17M /dev/zero >big; `
	runScripts(t, map[string]script{
		"a failed task shares a file": {line: counted + `command='echo {} >la$(echo st); [ {} = c/a ] || [ -n "$(printenv ok)" ]'
			go; ok=1 go; go`, stdout: "2\n1\n0\n"},
		"a failed task has written a name of a listing": {line: counted + `command='ls; [ {} = c/a ] || ! touch core'; go; go`,
			stdout: "2\n1\n"},
		"a lock that another task has met": {line: `echo 'until [ $1 = c/a ] || [ -e lock ]; do sleep 0.02; done
			if (set -C; : >lock) 2>/dev/null; then until [ -e ../met ]; do sleep 0.02; done; sleep 0.5; rm lock
			else touch ../met; fi' >task
			for i in 1 2; do agent run 'c/?' -j2 -resume -ignore ../met -- sh task {} 2>&1 | grep -o '. to run'; done`,
			stdout: "2 to run\n0 to run\n"},
		"a directory before ..": {line: counted + `command='cat $(echo d)/../conf || true'; touch conf; go; mkdir d; go; go; rmdir d; go`,
			stdout: "2\n2\n0\n2\n"},
		"a shared file of -with": {line: counted + `command='echo x >>db'; touch db; go -with db; go -with db; echo y >db; go -with db
			go -with db`, stdout: "2\n0\n2\n0\n"},
		"a program's own state causes no warning": {line: counted + `command='f=~/; echo {} >$f.last; echo {} >>$f.log'
			go; grep -c warning ../err || true
			rm ~/.{last,log}; go; grep -c warning ../err || true`, stdout: "2\n0\n0\n0\n"},
		"hidden files that the command names": {line: counted + `command='mkdir -p ~/.results; cp {} ~/.results/{/}'
			go; rm -r ~/.results; go`,
			stdout: "2\n2\n"},
		"links to a large input and copies of it": {line: counted + large + `command='head -c1 big b$(echo ig)'; go; ln big link; go
			cp -a big copy; mv copy big; go; touch big; go`, stdout: "2\n0\n0\n2\n"},
		"probed and listed files are not read": {line: counted + `mkdir data; truncate -s 2M data/x; touch -a -d 2001-01-01 data/x
			command='ls -l data'; go; go; find data -type f -amin -60; touch -m data/x; go`, stdout: "2\n0\n2\n"},
		"a directory becomes readable": {line: counted + `mkdir -p d/e; chmod 0 d/e; command='ls d/$(echo e); true'
			go; go; chmod 755 d/e; go`,
			stdout: "2\n0\n2\n"},
		"a server writes the outputs": {line: counted + `mkfifo ../in ../done
			while read f <../in; do echo x >$f; echo >../done; done >&- 2>&- &
			server=$!; command='echo {.}.o >../in; read x <../done'; go; go; rm c/a.o; go; kill $server`, stdout: "2\n0\n1\n"},
		"a task is not restarted after an update": {line: counted + `cp /bin/true id; chmod g+s id; echo >db; command='echo x 1<>db; ./id'
			go; grep -c 'has changed "db"' ../err`, stdout: "2\n1\n"},
		"the tracer dies": {line: counted + `command='[ {} = c/b ] ||
			{ t=$(grep TracerPid /proc/$$/status | cut -f2); kill -9 $t; while :; do :; done; }'
			go; grep -c '1 of 2 failed' ../err; grep -c 'without a trace' ../err; go`, stdout: "2\n1\n0\n1\n"},
	})
}
