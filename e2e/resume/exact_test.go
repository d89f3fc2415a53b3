package resume

import "testing"

// TestInputsAreExact: each of these left a stale result, or repeated finished work.
func TestInputsAreExact(t *testing.T) {
	// task defines r, which resumes the script s.sh on both items, and runs it once.
	task := func(body string) string {
		return `echo 'echo ran:${1#c/} >&2; ` + body + `' >s.sh; r() { agent run 'c/?' -j 1 -resume "$@" -- sh s.sh {}; }; r >/dev/null; `
	}
	const (
		accept  = "r -accept >/dev/null; "
		pending = "r 2>&1 | " + tally
		tools   = `mkdir v1 v2; for v in 1 2; do printf '#!/bin/sh\necho %s' $v >v$v/tool; done; chmod +x v?/tool; `
	)
	runScripts(t, map[string]script{
		"accepted script names a file": {line: task("echo 1") + "echo 1 >k; echo 'cat k' >s.sh; " + accept + "echo 2 >k; r",
			stdout: "2\n2\n", want: "until -rerun"},
		"accepted link": {line: "echo 1 | tee k >k2; " + task("cat k") + "ln -sf k2 k; " + accept + "echo 2 >k2; r", stdout: "2\n2\n"},
		"accepted link to a directory": {line: "cp -r c v1; cp -r c v2; ln -s v1 v; " + task("cat v/${1#c/}") + "ln -sfn v2 v; " +
			accept + "echo 3 >v2/b; r", stdout: "1\n3\n"},
		"accepted links with one target": {line: "for d in x y; do mkdir $d; cp -r c $d/1; cp -r c $d/2; ln -s 1 $d/v; done; " +
			task("cat x/v/a y/v/b >/dev/null") + "ln -sfn 2 x/v; ln -sfn 2 y/v; " + accept + "echo >x/2/a; " + pending,
			stdout: both},
		"touched by all": {line: "echo 1 >k; " + task("sleep 0.02; touch k; cat k") + pending + "; echo 2 >k; r",
			stdout: none + "2\n2\n"},
		"large, and touched by all": {line: "echo 1 >k; truncate -s 17M k; " + task("sleep 0.02; touch k; head -1 k") + pending +
			"; echo 2 1<>k; exits 2 r; r -rerun", stdout: none + "2\n2\n"},
		"index of two tasks": {line: "echo 1 | tee c/c >k; " + task("[ $1 = c/c ] || { cp k t$$; mv t$$ i; }; cat i") +
			"echo 2 >k; rm i; r", stdout: "2\n2\n2\n"},
		"own directory": {line: task("mkdir -p d; ls d") + "touch d/x; r", stdout: "x\nx\n"},
		"type of an entry": {line: "mkdir d; touch d/x; " + task("find d/ -mindepth 1 -type d") + "rm d/x; mkdir d/x; r",
			stdout: "d/x\nd/x\n"},
		"hidden logs": {line: "mkdir ~/.t; " + task("echo >~/.t/$$; ls ~/.t") + "touch ~/.t/other; " + pending, stdout: none},
		"looked up":   {line: tools + "PATH=$PWD/v1:$PATH; " + task("$(command -v tool)") + "PATH=$PWD/v2:$PATH; r", stdout: "2\n2\n"},
		"looked up in the system": {line: tools + "mv v2/tool v2/uname; " + task("$(command -v uname)") + "PATH=$PWD/v2:$PATH; r",
			stdout: "2\n2\n"},
		"environment in a cache": {line: "e=~/.cache/e; mkdir -p $e/bin; ln -s /bin/cat $e/bin; echo 1 | tee $e/k >$e/pyvenv.cfg; " +
			task("cd ~/.cache/e; bin/cat k") + "echo 2 >$e/k; r", stdout: "2\n2\n"},
		"undone after a failure": {line: "echo ok >k; " + task("cat $1 >$1.o; grep -q ok k || ! rm $1.o") +
			"echo >k; exits 3 r; exits 3 r; echo ok >k; r; cat c/*.o", stdout: "1\n2\n"},
		"value returns": {line: `for v in 1 2 1; do agent run -resume -sweep v=$v -- 'echo {v} >f; cat f >/dev/null'; done; cat f`,
			stdout: "1\n"},
		"rerun of one": {line: `r() { agent run -resume -sweep v=${v:-1..3} "$@" -- 'echo ran:{v} >&2'; }; r; v=2 r -rerun; ` +
			pending, calls: "1 2 2 3", stdout: none},
		"deleted row": {line: `printf 'n\nx\ny\n' >t.csv; r() { agent run -resume -rows t.csv -o o -- ` +
			`'echo ran:{n} >&2; echo >{out//}/{n}'; }; r; sed -i /x/d t.csv; ` + pending, calls: "x y", stdout: none},
		"mkdir without the extension": {line: `cp c/a a.x; agent run a.x -o o -- 'mkdir {out.} && cp {} {out.}/f'; cat o/a/f`,
			stdout: "1\n"},
	})
}
