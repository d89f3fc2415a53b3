package resume

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// step is a line of bash with what it must do. It asserts a failure with `exits`.
type step struct {
	line   string
	calls  string // separated by spaces
	stdout string // "" is not compared
	stderr string // a part of it
}

// task logs its arguments, prints them, and fails for files that say so.
const task = `#!/bin/sh
for f; do echo "$f" >>"$CALLS"; echo "<$f>"; done
! grep -qs bad "$@"
`

func TestSteps(t *testing.T) {
	const run, resume, onlyFailed = `agent run '*.txt' -- ./task`, `agent run '*.txt' -resume -- ./task`,
		`agent run '*.txt' -only-failed -- ./task`
	const all, printed = "a.txt b.txt c.txt", "<a.txt>\n<b.txt>\n<c.txt>\n"
	const derived = `agent run '*.txt' -resume -- 'cat {.}.meta "ref/{.}".fa | tee -a {//}/log || true; ./task {}'`
	const globbed = `agent run '*.txt' -resume -- 'ls -R {.}_*.in {.}.d {.}.{fa,fq} 2>&1 || true; ./task {}'`
	const redirected = `agent run '*.txt' -resume -- './task {} >res/{/}; cat {} > {.}.up'`
	const expanded = `agent run a.txt -resume -- 'cat r{1..1} "$(pwd)"/r2 ${C:-r3} $(pwd)/{.}.x{1..1}; ./task {}'`
	const editing = `agent run '*.txt' -j 1 -resume -- 'sh read.sh {}; ./task {}'`
	const rewriting = `agent run a.txt -resume -- './task {}; echo >m.tmp; mv m.tmp m.py'`
	const flaky = `agent run '*.txt' -o out -- './task {} >{out}'`
	const appending = `agent run '*.txt' -resume -- './task {} >>all 2>>err'`
	const elsewhere = `agent run a.txt -resume -- ./link; PATH=~/p:$PATH agent run a.txt -resume -- env t; PATH=~/bin:$PATH; ` +
		`agent run a.txt -resume -- 'echo {} | xargs tool'; agent run a.txt -resume -- sh out.sh`
	const moving = `-- '` + announce + `mv {} {out}; echo {}'`
	const touching = ` -- '` + announce + `touch {.}.meta {.}.new'`
	const filter = ` -pipe -- awk 'BEGIN { print "ran:piece" >"/dev/stderr" } /bad/ { exit 1 } { print }'`
	const countCalls = `wc -l <"$CALLS"; rm "$CALLS"`
	allPieces := strings.Repeat("piece ", 8)
	for name, steps := range map[string][]step{
		"only failed": {
			{line: "exits 2 " + onlyFailed, stderr: "no earlier run"},
			{line: "echo bad >b.txt; exits 3 " + run, calls: all, stderr: "-only-failed"},
			{line: "echo >a.txt; echo >b.txt; echo >d.txt; echo >>task; " + onlyFailed, calls: "b.txt", stdout: printed, stderr: `"d.txt"`},
			{line: resume, calls: "a.txt c.txt d.txt", stderr: `1 of 4 items done, 3 to run: "task" changed`},
			{line: run, calls: all + " d.txt"},
		},
		"only failed without the list": {
			{line: `echo bad >b.txt; printf 'x\nb.txt\nx\n' | exits 3 agent run -- ./task {}`, calls: "b.txt x x"},
			{line: `echo >b.txt; agent run -only-failed -- ./task {}`, calls: "b.txt", stdout: "<x>\n<b.txt>\n<x>\n"},
		},
		"a listed file that its task deleted": {
			{line: `ls *.txt >../list; agent run -o out ` + moving + ` <../list`, calls: all},
			{line: `agent run -o out -resume ` + moving + ` <../list`, stdout: "a.txt\nb.txt\nc.txt\n", stderr: "3 of 3"},
			{line: `agent run a.txt b.txt c.txt -o out -resume ` + moving, stderr: "3 of 3"},
			{line: `exits 2 agent run a.txt typo.txt -o out -resume ` + moving, stderr: "typo.txt"},
		},
		"dry run": {
			{line: run, calls: all},
			{line: `echo >>b.txt; agent run '*.txt' -resume -dry-run -- ./task`, stdout: "./task b.txt\n"},
			{line: `agent run '*.txt' -dry-run -- ./task`},
			{line: resume, calls: "b.txt", stdout: printed},
		},
		"with": {
			{line: `echo 1 >ref; agent run '*.txt' -with ref -- ./task`, calls: all},
			{line: `agent run '*.txt' -with ref -resume -- ./task`, stderr: "3 of 3"},
			{line: `echo 2 >>ref; agent run '*.txt' -with ref -resume -- ./task`, calls: all, stderr: `"ref" changed`},
		},
		"variables": {
			{line: `X=1 agent run '*.txt' -env Y=secret-1 -- ./task`, calls: all},
			{line: `X=2 agent run '*.txt' -env Y=secret-1 -j 1 -resume -- ./task`},
			{line: `agent run '*.txt' -env Y=secret-2 -resume -- ./task`, calls: all, stderr: "-env Y"},
		},
		"results": {
			{line: `agent run -sweep n=1,2 -o out -- './task {n}; echo "{\"x\": {n}}"'`, calls: "1 2"},
			{line: `agent run -sweep n=1,3,2 -o out -resume -- './task {n}; echo "{\"x\": {n}}"' >/dev/null; ` +
				`cut -d, -f1-4 out/results.csv | tail -3`,
				calls: "3", stdout: "1,succeeded,0,1\n3,succeeded,0,3\n2,succeeded,0,2\n"},
		},
		"pieces": {
			{line: `seq 4000 >big; agent run big -pipe -max-bytes 8K -- 'echo >>"$CALLS"; cat' | cmp - big; ` + countCalls,
				stdout: "3\n"},
			{line: `agent run big -pipe -max-bytes 8K -resume -- 'echo >>"$CALLS"; cat' | cmp - big`},
			{line: `sed -i s/^7$/8/ big; agent run big -pipe -max-bytes 8K -resume -- 'echo >>"$CALLS"; cat' | cmp - big; ` + countCalls,
				stdout: "3\n"},
		},
		"only failed pieces": {
			{line: `seq 20000 >big; sed s/^9000$/badx/ big >in; exits 3 agent run in -j 2` + filter, calls: allPieces},
			{line: `exits 3 agent run in -j 1 -only-failed` + filter, calls: "piece", stderr: "7 of 8 items done"},
			{line: `touch -r in time; cat big >in; touch -r time in; agent run in -only-failed` + filter + `| cmp - big`,
				calls: allPieces},
			{line: `echo 1 | tee -a big >>in; agent run in -only-failed` + filter + `| cmp - big`, calls: allPieces,
				stderr: "all new pieces run"},
		},
		"only failed pieces of stdin": {
			{line: `echo bad | exits 3 agent run` + filter, calls: "piece"},
			{line: `exits 2 agent run -only-failed` + filter, stderr: "the input is empty"},
			{line: `echo good | agent run -only-failed` + filter, calls: "piece", stdout: "good\n"},
		},
		"only failed rows": {
			{line: `echo bad >b.txt; exits 3 agent run -sweep f=a.txt,b.txt -- ./task {f}`, calls: "a.txt b.txt"},
			{line: `exits 2 agent run -only-failed -sweep f=a.txt -- ./task {f}`, stderr: "lacks 1 item"},
			{line: `agent run -only-failed -sweep f=a.txt,c.txt -- ./task {f}`, calls: "c.txt", stdout: "<a.txt>\n<c.txt>\n"},
			{line: `exits 2 agent run -only-failed -sweep f=x,y -- ./task {f}`, stderr: "no earlier run"},
		},
		"changed outputs": {
			{line: `agent run '*.txt' -o out -- './task {} >{out}'`, calls: all},
			{line: `agent run a.txt -o out -- 'echo other {} >{out}'`},
			{line: `: >out/b.txt; touch out/c.txt; agent run '*.txt' -o out -resume -- './task {} >{out}'`, calls: "a.txt b.txt",
				stderr: "1 of 3 items done"},
		},
		"files named after items": {
			{line: `mkdir ref; touch a.meta ref/b.fa; ` + derived, calls: all},
			{line: derived},
			{line: `echo >a.meta; rm ref/b.fa; ` + derived, calls: "a.txt b.txt"},
			{line: `echo >c.meta; ` + derived, calls: "c.txt"},
		},
		"globs and directories named after items": {
			{line: `mkdir -p b.d/x; touch a_1.in b.d/x/y c.fa; ` + globbed, calls: all},
			{line: globbed},
			{line: `echo >b.d/x/z; ` + globbed, calls: "b.txt", stderr: `"b.d/x/z" is new`},
			{line: `touch a_2.in; ` + globbed, calls: all, stderr: `"a_2.in" is new`}, // all have listed the directory
			{line: `rm a_1.in; ` + globbed, calls: all, stderr: `"a_1.in" is gone`},
			{line: `echo >c.fa; ` + globbed, calls: "c.txt"},
		},
		"names of columns": {
			{line: `printf 'a,b\n1,2\n' >r.csv; agent run -rows r.csv -- ./task {a}`, calls: "1"},
			{line: `printf 'b,a\n1,2\n' >r.csv; agent run -rows r.csv -resume -- ./task {a}`, calls: "2", stderr: "the columns"},
			{line: `echo '{"a":1,"b":2}' >r.jsonl; agent run -rows r.jsonl -n 2 -- ./task {a}`, calls: "1"},
			{line: `echo '{"b":1,"a":2}' >r.jsonl; agent run -rows r.jsonl -n 2 -resume -- ./task {a}`, calls: "2"},
		},
		"targets of redirections": {
			{line: `mkdir res; ` + redirected, calls: all},
			{line: redirected},
			{line: `rm res/a.txt; : >b.up; ` + redirected, calls: "a.txt b.txt"},
		},
		"expansions": {
			{line: `touch r1 r2 r3 a.x1; ` + expanded, calls: "a.txt"},
			{line: `echo >r1; ` + expanded, calls: "a.txt", stderr: `"r1" changed`},
			{line: `echo >r2; ` + expanded, calls: "a.txt", stderr: `"r2" changed`},
			{line: `echo >r3; ` + expanded, calls: "a.txt", stderr: `"r3" changed`},
			{line: `echo >a.x1; ` + expanded, calls: "a.txt"},
		},
		"a list of commands": {
			{line: `printf './task 1; cat a.txt\n./task 2 >o; cat <b.txt\n' >list; agent run -- {} <list`, calls: "1 2"},
			{line: `echo >>a.txt; agent run -resume -- {} <list`, calls: "1"},
			{line: `rm o; agent run -resume -- {} <list`, calls: "2"},
		},
		"a file that a script sources": {
			{line: `echo K=1 >.env; echo '. ./.env; echo $K' >s.sh; agent run a.txt -resume -- sh s.sh`, stdout: "1\n"},
			{line: `echo K=2 >.env; agent run a.txt -resume -- sh s.sh`, stdout: "2\n", stderr: `".env" changed`},
		},
		"a file that is named like the glob": {
			{line: `touch '*.txt' '[ab].txt'; agent run '*.txt' -- echo`, stdout: "*.txt\n[ab].txt\na.txt\nb.txt\nc.txt\n"},
			{line: `agent run '\*.txt' -- echo`, stdout: "*.txt\n"},
			{line: `agent run '[ab].txt' -- echo`, stdout: "[ab].txt\n", stderr: "no glob"},
			{line: `agent run *.txt -- true 2>&1 | wc -l`, stdout: "0\n"},
		},
		"a directory in a row": {
			{line: `mkdir x y; agent run -sweep d=x,y -- ./task {d}`, calls: "x y"},
			{line: `touch y/new; agent run -sweep d=x,y -resume -- ./task {d}`, calls: "y"},
		},
		"outputs in the directory of the item": {
			{line: `agent run '*.txt' -j 1 -- './task {}; ls {//}; touch {}.out'`, calls: all},
			{line: `touch d.txt; agent run '*.txt' -resume -- './task {}; ls {//}; touch {}.out'`, calls: "d.txt"},
			{line: `agent run '*.txt' -resume -- './task {}; ls {//}; touch {}.out'`},
		},
		"the working directory": {
			{line: `agent run '*.txt' -- './task {}; cat *'`, calls: all},
			{line: `agent run '*.txt' -resume -- './task {}; cat *'`},
			{line: `echo >conf; agent run '*.txt' -resume -- './task {}; cat *'`, calls: all, stderr: `"conf" is new`},
			{line: `agent run '*.txt' -- './task {}; grep -r a .'`, calls: all},
			{line: `echo >>conf; agent run '*.txt' -resume -- './task {}; grep -r a .'`, calls: all, stderr: `"conf" changed`},
		},
		"only failed after the file is deleted": {
			{line: "echo bad >b.txt; exits 3 " + run, calls: all},
			{line: "rm b.txt; exits 2 " + onlyFailed, stderr: `did not finish: "b.txt"`},
			{line: resume, stdout: "<a.txt>\n<c.txt>\n"},
		},
		"leftovers": {
			{line: `agent run '*.txt' -o out -- cp {} {out}`},
			{line: `rm a.txt; agent run '*.txt' -o out -- cp {} {out}`, stderr: `"out/a.txt"`},
			{line: `agent run '*.txt' -o out -- cp {} {out}`, stderr: `"out/a.txt"`},
			{line: `agent run '*.txt' -o out -resume -prune -- cp {} {out}; ls out`, stdout: "b.txt\nc.txt\n"},
		},
		"outputs of items that fail later": {
			{line: flaky, calls: all},
			{line: `echo bad >b.txt; rm a.txt; exits 3 ` + flaky, calls: "b.txt c.txt", stderr: `from an earlier run: "out/b.txt"` + "\n"},
			{line: "exits 3 " + strings.Replace(flaky, " -- ", " -resume -prune -- ", 1) + "; ls out", calls: "b.txt",
				stdout: "b.txt\nc.txt\n"},
			{line: "exits 3 " + strings.Replace(flaky, " -- ", " -resume -- ", 1), calls: "b.txt",
				stderr: `from an earlier run: "out/b.txt"`},
			{line: `rm b.txt; ` + flaky, calls: "c.txt", stderr: `would not: "out/b.txt"`},
		},
		"modules of scripts elsewhere": {
			{line: `mkdir ../p ../bin; cp task ../p/t; echo '. ~/p/m.sh' >>../p/t; touch ../p/m.sh; ` +
				`ln -s ../p/t link; ln -s ../p/t ../bin/tool; ` +
				`echo 'tool $1' >../bin/in.sh; echo 'sh ../bin/in.sh $1' >out.sh; ` + elsewhere, calls: "a.txt a.txt a.txt a.txt"},
			{line: elsewhere},
			{line: `echo >../p/m.sh; ` + elsewhere, calls: "a.txt a.txt a.txt a.txt", stderr: `m.sh" changed`},
		},
		"programs of a virtual environment": {
			{line: `mkdir -p ../v/bin; touch ../v/pyvenv.cfg; cp task ../v/bin/t; PATH=~/v/bin:$PATH agent run a.txt -- t`, calls: "a.txt"},
			{line: `cp task ../v/bin/other; PATH=~/v/bin:$PATH agent run a.txt -resume -- t`},
		},
		"a linked script in a pipeline": {
			{line: `mkdir ../p; echo 'cat ?.py # import h' >../p/t.sh; echo one >../p/h.py; ln -s ../p/t.sh t.sh; ` +
				`printf 'job "a" {\n shell = "sh t.sh | grep one"\n}\n' >p.hcl; agent run p.hcl`},
			{line: `echo one more >h.py; agent run p.hcl`, stdout: "one more\n"},
		},
		"unused files of a group": {
			{line: `agent run '*.txt' -group-by txt -- ./task {1} {3}`, calls: "a.txt c.txt", stderr: `uses only 2; {2} is "b.txt"`},
			{line: `agent run '*.txt' -group-by txt -- 'true {1} {}' 2>&1 | exits 1 grep -c 'uses only'`, stdout: "0\n"},
		},
		"a file that tasks append to": {
			{line: appending, calls: all},
			{line: `rm err; ` + appending + ` 2>&1`, stdout: "3 of 3 items done, 0 to run\n"}, // it was empty
			{line: `rm all; touch d.txt; exits 2 ` + appending, stderr: `"all" is gone, and finished tasks have added to it`},
			{line: strings.Replace(appending, " -- ", " -accept -- ", 1), calls: "d.txt"},
			{line: `echo >all; ` + appending + ` 2>&1`, stdout: "4 of 4 items done, 0 to run\n"},
		},
		"a task is killed after it changed the file of its row": {
			{line: `exits 137 agent run -sweep f=a.txt -- 'echo >>{f}; [ -e ok ] || kill -9 $PPID'; touch ok`},
			{line: `agent run -sweep f=a.txt -resume -- 'echo >>{f}; [ -e ok ] || kill -9 $PPID'`, stderr: `modified them: "a.txt"`},
		},
		"pieces of a killed run": {
			{line: `exits 137 agent run a.txt -records lines -- 'test -s {} && kill -9 $PPID'; find ~ -name a.000000.txt | wc -l`,
				stdout: "1\n"},
			{line: `agent run b.txt -records lines -- true {}; find ~ -name '?.000000.txt' | wc -l`, stdout: "0\n"},
		},
		"results of batches": {
			{line: `agent run -sweep n=1..3 -n 2 -o out -- true {n}; cut -d, -f1,2 out/results.csv | tail -n +2`,
				stdout: "1,succeeded\n2,succeeded\n3,succeeded\n"},
			{line: `(printf '1\n2\n3\n3\n4\n' | agent job run -local -rows - -batch-size 2 -o job -- echo {}) >&2; ` +
				`tail -n +2 job/results.csv`,
				stdout: "1,succeeded,0,1 2\n2,succeeded,0,1 2\n3,succeeded,0,3 3\n3,succeeded,0,3 3\n4,succeeded,0,4\n"},
		},
		"a directory that tasks write to": {
			{line: `mkdir res; touch res/a.txt; agent run '*.txt' -resume -- './task {}; cp {} res'`, calls: all},
			{line: `agent run '*.txt' -resume -- './task {}; cp {} res'`},
		},
		"functions": {
			{line: `f() { g $1; }; g() { ./task $1; }; export -f f g; agent run a.txt -resume -- 'f {}'`, calls: "a.txt"},
			{line: `f() { g $1; }; g() { ./task $1; }; export -f f g; agent run a.txt -resume -- 'f {}'`},
			{line: `f() { g $1; }; g() { ./task $1 x; }; export -f f g; agent run a.txt -resume -- 'f {}'`, calls: "a.txt x",
				stderr: "g()"},
		},
		"an item changes during its task": {
			{line: `agent run a.txt -- './task {}; sed -i p {}'`, calls: "a.txt"},
			{line: `agent run a.txt -resume -- './task {}; sed -i p {}'`, stderr: "1 of 1"},
			{line: `agent run a.txt -resume -redo a.txt -- './task {}; sed -i p {}'`, calls: "a.txt"},
		},
		"code edited during a run and restored": {
			{line: `touch m.py; mkdir ~/.cache; echo 'cat m.py; [ $1 != b.txt ] || { : >~/.cache/ask; cat ~/.cache/done; }' >read.sh`},
			{line: `mkfifo ~/.cache/{ask,done}; { cat ~/.cache/ask; echo 1 >m.py; : >~/.cache/done; } & ` + editing + "; wait $!",
				calls: all},
			{line: `: >m.py; ` + editing, calls: "c.txt", stderr: `"m.py" changed`},
			{line: editing, stderr: "3 of 3"},
		},
		"code that tasks rewrite": {
			{line: `touch m.py; ` + rewriting, calls: "a.txt"},
			{line: rewriting, stderr: "1 of 1"},
			{line: `echo 1 >m.py; ` + rewriting, calls: "a.txt", stderr: `"m.py" changed`},
		},
		"a named file changes during its task": {
			{line: `touch a.meta; agent run a.txt` + touching, calls: "a.txt"},
			{line: `agent run a.txt -resume` + touching, stderr: "1 of 1"},
		},
		"only failed rows that have moved": {
			{line: `printf 'v\nx\n2\n' >r.csv; exits 3 agent run -rows r.csv -o o -- 'expr {v} + 1 >{out}'`},
			{line: `printf 'v\n2\n1\n' >r.csv; exits 2 agent run -rows r.csv -o o -only-failed -- 'expr {v} + 1 >{out}'`,
				stderr: "use -resume"},
			{line: `agent run -rows r.csv -o o -resume -- 'expr {v} + 1 >{out}'; cat o/1 o/2`, stdout: "3\n2\n"},
		},
		"braces in code": {
			{line: `exits 3 agent run a.txt -- false '.a // {}' {}`, stderr: "write {{}}"},
		},
		"corrupt state": {
			{line: run, calls: all},
			{line: `for f in ~/.local/state/sheaf/runs/*/journal; do echo junk >$f; done; ` + resume, calls: all, stderr: "discarded"},
			{line: `rm ~/.local/state/sheaf/runs/*/stdout-*; ` + resume, calls: all, stdout: printed},
		},
		"home is not writable": {
			{line: "HOME=/proc/none " + run, calls: all},
			{line: "HOME=/proc/none " + resume, stdout: printed},
			{line: "HOME=/proc/none agent job logs last/1 | cut -d' ' -f2", stdout: "<b.txt>\n"},
		},
		"last": {
			{line: "echo bad >b.txt; exits 3 " + run, calls: all},
			{line: "agent job status -t '{{.status}} {{.partitions.failed}}' last", stdout: "failed 1\n"},
			{line: "agent job logs last/2 | cut -d' ' -f2", stdout: "<c.txt>\n"},
			{line: "exits 2 agent job retry last", stderr: "-only-failed"},
			{line: "agent partition checkout last/1 ../debug >&2; exits 1 ../debug/run.sh", calls: "b.txt", stdout: "<b.txt>\n"},
		},
	} {
		t.Run(name, func(t *testing.T) { runSteps(t, steps) })
	}
}

func runSteps(t *testing.T, steps []step) {
	t.Parallel()
	p := newProject(t, map[string]string{"task": task, "a.txt": "a", "b.txt": "b", "c.txt": "c"})
	for _, s := range steps {
		got := p.mustRun(s.line)
		if !slices.Equal(got.calls, strings.Fields(s.calls)) || !strings.Contains(got.Stderr, s.stderr) ||
			s.stdout != "" && got.Stdout != s.stdout {
			t.Fatalf("got %+v, want %+v", got, s)
		}
	}
}

// TestWhileRunningAndKilled: a command runs only once at a time, and `last` works during a run and after kill -9 without starting tasks.
func TestWhileRunningAndKilled(t *testing.T) {
	t.Parallel()
	const line = `agent run '*.txt' -j 1 -- 'echo {} | tee -a "$CALLS"; [ {} = a.txt ] || exec sleep 600'`
	p := newProject(t, map[string]string{"a.txt": "a", "b.txt": "b", "c.txt": "c"})
	process, err := harness.StartProcess(p.command(line), filepath.Join(p.root, "log"))
	p.check(err)
	defer process.Kill()
	harness.WaitFor(t, "the second task", func() bool { return strings.Contains(process.Log(), "b.txt") })
	if got := p.run(line); got.Code != 2 || !strings.Contains(got.Stderr, "already running") {
		t.Errorf("the same command: got %+v, want an error", got)
	}
	const status = "agent job status -t '{{.status}} {{.partitions.succeeded}}' last"
	if got := p.mustRun(status).Stdout; got != "running 1\n" {
		t.Errorf("during the run: got %q, want running 1", got)
	}
	process.Kill()
	if got := p.mustRun(status); got.Stdout != "cancelled 1\n" || len(got.calls) > 0 {
		t.Errorf("after the kill: got %+v, want cancelled 1 and no calls", got)
	}
	if got := p.mustRun("agent job logs last/0 | cut -d' ' -f2").Stdout; got != "a.txt\n" {
		t.Errorf("logs after the kill: got %q, want a.txt", got)
	}
	info, err := os.Stat(filepath.Join(p.root, ".local/state/sheaf"))
	if p.check(err); info.Mode().Perm() != 0o700 {
		t.Errorf("got mode %v of the state directory, want 0700", info.Mode())
	}
}

// TestInterruptKeepsExitedTasks: tasks that have succeeded just before Ctrl-C do not run again, although more were waiting behind them.
func TestInterruptKeepsExitedTasks(t *testing.T) {
	t.Parallel()
	const line = `agent run '*.txt' -j 1 -resume -- ` +
		`'[ {#} != "$(printenv _BLOCK)" ] || { touch ../blocked; exec sleep 600; }; sed -i s/^/x/ {}'`
	p := newProject(t, map[string]string{"a.txt": "a", "b.txt": "b", "c.txt": "c", "d.txt": "d", "e.txt": "e"})
	cmd := p.command(line, "_BLOCK=4")
	process, err := harness.StartProcess(cmd, filepath.Join(p.root, "log"))
	p.check(err)
	defer process.Kill()
	harness.WaitFor(t, "the task blocks", func() bool { return p.exists("../blocked") || !process.Running() })
	p.check(cmd.Process.Signal(syscall.SIGINT))
	harness.WaitFor(t, "the command exits", func() bool { return !process.Running() })
	checkSignaled(t, process, syscall.SIGINT)
	p.mustRun(line)
	if got, want := p.mustRun("cat *.txt").Stdout, "xaxbxcxdxe"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
