package run

import "testing"

func TestShellDefaults(t *testing.T) {
	runScenarios(t, []scenario{
		{"names", `agent run 'in/**/*.txt' -j4 -- cat; cd in; agent run *.txt -n1 -- 'cat "{}"' 2>&1`, "1\n2\n3\n4\n5\n1\n2\n3\n4\n"},
		{"name of a flag", `echo 1 > a; echo 2 > -q; agent run -q a -- cat 2>&1 | head -1`,
			"warning: -q counts as a flag, although a file has that name\n"},
		{"stdin", `find in -type f -print0 | sort -z | agent run -0 -n 2 -- 'cat {} | xargs'`, "1 2\n3 4\n5\n"},
		{"caller", `umask 027; A=mine agent run -sweep x=1 -env 'B={x}!' -- 'echo $A $B $(umask) ${PWD##*/}'`, "mine 1! 0027 work\n"},
		{"in place", `agent run 'in/**/*.txt' -- rm; find in -type f`, ""},
		{"more tasks than cores",
			`agent run -sweep x=1..40 -j40 -- 'touch s{x}; until set -- s*; [ $# = 40 ]; do sleep 0.2; done'; echo $?`,
			"0\n"},
		{"cores", `agent run -sweep x=1..3 -cores $(nproc) -- 'mkdir only; sleep 0.0{x}; rmdir only' 2>&1`, ""},
		{"once", `echo hi | agent run -- sh -c 'cat; exit 7' 2>&1; echo $?; agent run -- nosuch; echo $?`, "hi\n7\n127\n"},
		{"once with a file", `echo hi > f; agent run -- cat < f 2>&1; agent run -q -- cat < f 2>&1; agent run -- echo {} < f 2>&1`,
			"hi\nhi\nhi\n"},
		{"once with a timeout", `agent run -timeout 50ms -- sleep 600 2>&1; echo $?`, "error: killed after -timeout 50ms\n124\n"},
		{"unread stdin", `{ echo x; touch sent; } | { await '[ -e sent ]'; agent run -- true 2>&1; } | grep -c ^warning:`, "1\n"},
		{"dry run", `agent run 'in/**/*.txt' -o out -dry-run -- cp {} {out} > cmds; ls; sh cmds; diff -r in out`, "cmds\nin\n"},
		{"other target", `agent run -on moon -- true 2>&1 | head -1`, "error: -on \"moon\": there is no such target\n"},
		{"too large", `agent run -memory 60T -- true 2>&1 | head -1`, "error: this machine cannot run a task with -memory 60T\n"},
	})
}

func TestOutput(t *testing.T) {
	const secondEndsFirst = `'[ {x} = 2 ] || until [ -e go ]; do sleep 0.02; done; echo {x}'`
	runScenarios(t, []scenario{
		{"ordered", `agent run -sweep x=1,2 -j2 -o o -- '[ {x} = 2 ] || until [ -e o/x=2 ]; do sleep 0.02; done; echo {x} | tee {out}'`,
			"1\n2\n"},
		{"unordered", `agent run -sweep x=1,2 -j2 -unordered -- ` + secondEndsFirst + ` | { head -1; touch go; cat; }`, "2\n1\n"},
		{"live", `agent run -sweep x=1 -- 'echo a; until [ -e go ]; do sleep 0.02; done; echo {x}' | { head -1; touch go; cat; }`,
			"a\n1\n"},
		{"bytes", `agent run -sweep x=1,2 -- 'printf "\0\e{x}"' | od -An -tx1`, " 00 1b 31 00 1b 32\n"},
		{"tag", `agent run 'in/n*' 'in/sub/*' -tag -- 'cat {}; printf end'`,
			"in/new\\x0aline.txt\t4\nin/new\\x0aline.txt\tend\nin/sub/z.txt\t5\nin/sub/z.txt\tend\n"},
		{"closed", `agent run -sweep x=1,2 -- 'while echo {x}; do sleep 0.02; done' | head -1; echo ${PIPESTATUS[0]}`, "1\n4\n"},
		{"full", `agent run -sweep x=1..3 -- echo 2>err >/dev/full; echo $?; grep -c 'no space left' err`, "1\n1\n"},
		{"bar", `script -qfc "agent run -sweep x=1,2 -j2 -- ` + secondEndsFirst + `" log >/dev/null &
			await 'grep -qs "1 of 2" log'; touch go; wait; grep -c '2 of 2 done' log`, "1\n"},
	})
}

func TestOutDirectory(t *testing.T) {
	// The last task writes half of its file, and waits.
	const interrupted = `set -m; agent run 'in/**/*.txt' -j1 -o out -- 'cp {} {out}; [ {#} != 5 ] || { echo $$ > pid; sleep 600; }' \
		2>err &
		await '[ -s pid ] && [ $(ls -q out | wc -l) = 4 ]'; `
	runScenarios(t, []scenario{
		{"mirror", `agent run 'in/**/*.txt' -o=-out -- cp {} {out}; diff -r in ./-out 2>&1`, ""},
		{"siblings", `agent run 'in/**/z*' -o out -- 'cp {} {out.}.bam; touch {out.}.bam.bai'; find out -type f | sort`,
			"out/sub/z.bam\nout/sub/z.bam.bai\n"},
		{"failed", `agent run 'in/**/*.txt' -o out -- 'cp {} {out}; grep -q 2 {}'; ls -A out`, "-n.txt\n"},
		{"retry", `agent run 'in/sub/*' -retries 1 -o out -- 'cat {} >> {out}; mkdir seen && touch {out}.tmp && exit 1; true'; cat out/*
			ls -A out`, "5\nz.txt\n"},
		{"ctrl-c", interrupted + `kill -INT %1; wait %1; echo $?; ls -Aq out | wc -l; kill -0 $(cat pid) || cut -c1-38 err`,
			"130\n4\ninterrupted: 4 of 5 done\nto continue: agent run -resume 'in/**/\n"},
		{"cleanup after ctrl-c", `set -m; agent run -sweep x=1,2 -j2 -tag -o o -- '[ {x} = 2 ] && { echo whole | tee {out}; exit; }
			trap "sleep 0.1; rm half; exit" TERM; printf half | tee half; sleep 600 & wait' >got &
			await 'grep -qs half got && [ -e o/x=2 ]'; kill -INT %1; wait %1; ls; cat got o/results.csv`,
			"got\nin\no\nx=1\thalf\nx=2\twhole\nx,status,exit_code,last_line\n1,cancelled,,\n2,succeeded,0,whole\n"},
		{"kill -9",
			interrupted + `kill -KILL %1; wait %1; ls -q out | wc -l; agent run 'in/**/*.txt' -o out -- cp {} {out}; diff -r in out`,
			"4\n"},
		{"two writers",
			`agent run 'in/*.txt' -o out -- 'cp {} "$(dirname {out})/same"' 2>err; echo $?; grep -c -m1 'tasks write "out/same"' err`,
			"3\n1\n"},
		{"replaced item", `agent run in/sub/z.txt -o in/sub -- 'echo new > "$(dirname {out})/z.txt"' || cat in/sub/z.txt`, "5\n"},
		{"replaced rows", `printf 'a\n1\n' > results.csv; agent run -rows results.csv -o . -- true; echo $?; cat results.csv`, "2\na\n1\n"},
		{"results", `printf 'a\n"{""score"": NaN, ""a"": ""=1""}"\n=x\n"{""more"": [1,2]}"\n' > t.csv
			agent run -rows t.csv -o out -- 'echo first; echo {a}; [ {#} != 2 ]' >/dev/null; cat out/results.csv`,
			"a,status,exit_code,score,result_a,more,last_line\n" + `"{""score"": NaN, ""a"": ""=1""}",succeeded,0,NaN,'=1,,` + "\n" +
				"'=x,failed,1,,,,'=x\n" + `"{""more"": [1,2]}",succeeded,0,,,"[1,2]",` + "\n"},
	})
}

func TestFailures(t *testing.T) {
	runScenarios(t, []scenario{
		{"summary", `printf '#!/bin/sh\ncase $1 in 1) ;; 4) exit 9;; *) echo "bad byte 7$1" >&2; exit 1; esac' > p; chmod +x p
			seq 4 | agent run -- ./p {} 2>&1; echo $?`,
			"bad byte 72\nbad byte 73\n3 of 4 failed\n  exit code 1: bad byte 72\n    2, 3\n    ./p 2\n  exit code 9\n    4\n    ./p 4\n" +
				"run only these again: agent run -only-failed -- ./p {}\n3\n"},
		{"pasted command", `for i in 1 3 4; do agent run 'in/*.txt' -- "grep -v $i {} >&2 || { cat {}; false; }" 2>err >/dev/null
			sh -c "$(sed -n '/^    bash/,$p' err | head -n -1)"; done`, "1\n3\n4\n"},
		{"tolerate", `for n in 1 50%; do agent run -sweep x=1..4 -tolerate $n -- test {x} -gt 2; echo $?; done`, "3\n0\n"},
		{"stop after", `agent run -sweep x=1..4 -j1 -stop-after 2 -- '[ {x} -lt 3 ] || sleep 600; false' 2>err; echo $?; grep 'of 4' err`,
			"3\n2 of 4 failed\nstopped: 0 of 4 done\n"},
		{"timeout", `agent run -sweep x=600 -timeout 50ms -- sleep 2>&1 | head -2`, "1 of 1 failed\n  killed after -timeout 50ms\n"},
		{"missing program", `touch p; agent run 'in/*.txt' -- ./p 2>&1; echo $?`,
			"error: cannot run \"./p\": it is not executable\nchmod +x ./p\n2\n"},
	})
}

func TestLists(t *testing.T) {
	const optional = `printf '{"a":1}\n{"a":2,"b":3}\n' > t.jsonl; `
	runScenarios(t, []scenario{
		{"blank line", `mkdir -p res/a res/b res/keep; printf 'a\n\nb\n' > names; agent run -rows names -- rm -r res/{}; ls res`, "keep\n"},
		{"numbers", `printf 'a\n\n \nb\n' > names; agent run -rows names -o o -- 'echo {#} $SHEAF_PARTITION_INDEX | tee {out}'; ls o`,
			"1 0\n4 3\n1\n4\nresults.csv\n"},
		{"blank line in a job", `printf 'a\n\nb\n' > names; agent job run -local -q -rows names -o o -- echo [{}] >/dev/null; cat o/stdout`,
			"[a]\n[b]\n"},
		{"optional key", optional + `agent run -rows t.jsonl -- echo {a}; agent run -rows t.jsonl -- echo {b}; echo $?`, "1\n2\n2\n"},
		{"optional key in a job", optional + `for c in a b; do agent job run -print -rows t.jsonl -- echo {$c} >/dev/null; echo $?; done`,
			"0\n2\n"},
		{"hint", `printf 'a\0b\0' > names
			agent run $(agent run -rows names -- echo 2>&1 | grep -o '[^ ]*$' | tail -1) -rows names -- echo`,
			"a\nb\n"},
		{"bytes without a unit", `seq 4 | agent run -max-bytes 2 -- echo {}`, "1 2\n3 4\n"},
		{"dry run of a real command",
			`agent run -sweep x=1 -dry-run -j2 -retries 1 -timeout 1m -tag -on slurm -sbatch --gpus=2 -- echo {x} 2>&1`,
			"echo 1\n"},
	})
}
