package run

import "testing"

func TestBackgroundProcesses(t *testing.T) {
	// The shell has exited before the background process goes on.
	const late = `while kill -0 $$ 2>/dev/null; do sleep 0.02; done; `
	runScenarios(t, []scenario{
		{"file", `agent run 'in/sub/*' -o o -- 'cat {} > >(exec >{out} 2>&1; ` + late + `cat)'; cat o/*`, "5\n"},
		{"stdout", `agent run 'in/sub/*' -- 'cat {} > >(` + late + `cat)'`, "5\n"},
		{"once", `agent run -- '(` + late + `echo a) >f 2>&1 &'; cat f`, "a\n"},
		{"timeout", `agent run 'in/sub/*' -timeout 200ms -o o -- 'sleep 600 >{out} 2>&1 &' 2>&1 | head -2; ls o`,
			"1 of 1 failed\n  killed after -timeout 200ms\n"},
		{"ctrl-c", `set -m; agent run 'in/sub/*' -o o -- '(` + late + `touch up; sleep 600) >{out} &' &
			await '[ -e up ]'; kill -INT %1; wait %1; echo $?; ls o`, "130\n"},
	})
}

func TestShellHabits(t *testing.T) {
	runScenarios(t, []scenario{
		{"retries with stdin", `echo a | agent run -retries 1 -- cat; echo $?`, "2\n"},
		{"positions", `touch {a,b}_{1,2}.q; agent run '*.q' -n 2 -- echo {2} {1.}; agent run '*.q' -group-by '(.)_' -- 'echo {2.} {}'
			seq 3 | agent run -n 2 -- echo {1} {2}; echo $?`, "a_2.q a_1\nb_2.q b_1\na_2 a_1.q a_2.q\nb_2 b_1.q b_2.q\n2\n"},
		{"table of any name", `agent run -rows <(printf 'id,n\n1,2\n') -- echo {n}; printf 'id\n3\n' | agent run -rows - -- echo {id}
			echo '{"id": 4}' | agent run -rows - -- echo {id}; printf 'a b\tc\n5,5\t6\n' | agent run -rows - -- echo '{a b}'`,
			"2\n3\n4\n5,5\n"},
		{"literal braces", `for c in 'p x{seed}' 'p {%}' 'p {= s/a/b/ =}' 'jq {seed}' 'p ${seed} %{seed}'; do
			agent run -dry-run -sweep x=1 -- "$c {x}" 2>&1 | grep -c ^warning; done`, "1\n1\n1\n0\n0\n"},
		{"colons", `agent run -- echo {} ::: a b ::: c 2>&1 | grep -o 'agent run -sweep.*'`,
			"agent run -sweep v1=a,b -sweep v2=c -- echo {}\n"},
		{"duplicates", `agent run in/sub/z.txt in/sub/z.txt -- cat 2>&1 | grep -c 'more than once'`, "1\n"},
		{"range with a step", `agent run -sweep a=0..10..5 -- echo 2>&1 | grep -c 'a range of'`, "1\n"},
		{"sigpipe", `agent run -sweep x=1 -- 'yes {x} | head -1' 2>&1 | grep -c SIGPIPE`, "1\n"},
		{"mkdir", `agent run 'in/sub/*' -o o -- 'mkdir {out} && cp {} {out}/a'; cat o/*/a`, "5\n"},
		{"function", `f() { echo "$A" "$1"; }; export -f f; agent run -sweep 'x=$y' -- A={x}! f {x}`, "$y! $y\n"},
	})
}
