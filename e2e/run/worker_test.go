package run

import "testing"

// withWorker writes ./w, which runs its argument for each request, with $line, $item and $out.
const withWorker = `cat > w <<'END'
#!/bin/bash
echo >> starts; eval "$START"
echo '{"ready":1}' > "$SHEAF_WORKER_OUT"
field() { local v=${line#*\"$1\":}; v=${v#*\"}; v=${v//'\"'/'\x22'}; printf -v $2 %b "${v%%\"*}"; }
while read -r line; do
  field id id; field items item; field out out
  eval "$1" </dev/null
  echo "{\"id\":\"$id\",\"exit_code\":$?}" > "$SHEAF_WORKER_OUT"
done < "$SHEAF_WORKER_IN"
echo >> ends
END
chmod +x w; `

func TestWorker(t *testing.T) {
	const request = `'grep -o "\"items.*\"out\"" <<< "$line"'`
	scenarios := []scenario{
		{"files", `agent run 'in/**/*.txt' -j1 -worker -o out -- ./w 'tee "$out" < "$item"'; diff -r in out; cat starts ends | wc -l`,
			"1\n2\n3\n4\n5\n2\n"},
		{"sweep", `agent run -sweep a=1,2 -sweep 'b=x"' -worker -- ./w ` + request,
			`"items":["1","x\""],"row":{"a":"1","b":"x\""},"out"` + "\n" + `"items":["2","x\""],"row":{"a":"2","b":"x\""},"out"` + "\n"},
		{"batches of lines", `printf 'a\nb\xff\nc\n' | agent run -n 2 -worker -- ./w ` + request,
			`"items":["a","b\udcff"],"row":{},"out"` + "\n" + `"items":["c"],"row":{},"out"` + "\n"},
		{"batches of rows", `printf 'a,b\n1,2\n3,4\n' > t.csv; agent run -rows t.csv -n 2 -worker -- ./w ` + request,
			`"items":["1 2","3 4"],"rows":[{"a":"1","b":"2"},{"a":"3","b":"4"}],"out"` + "\n"},
		{"variables", `agent run -sweep x=1,2 -env 'X={x}' -j1 -worker -- ./w 'echo ${X-unset}; grep -o "\"X\":...." <<< "$line"'`,
			"unset\n\"X\":\"1\"}\nunset\n\"X\":\"2\"}\n"},
		{"much output", `agent run -sweep x=1,2 -j1 -worker -- ./w 'head -c 3000000 /dev/zero | tr "\0" $item' | tr -s 12; echo`, "12\n"},
		{"output of the start", `START='echo loading' agent run -sweep x=1,2 -j1 -worker -- ./w 'echo $item' 2>err; cat err`,
			"1\n2\nwhat a worker prints before it is ready belongs to no item, so its stdout is here:\nloading\n"},
		{"output after the last reply", `agent run -sweep x=1,2 -j1 -worker -- sh -c './w "echo \$item" | sed s/^/x/' 2>err
			grep -c 'after its last reply' err`, "x1\nx2\n1\n"},
		{"the same with -resume", `for i in 1 2 3; do agent run -sweep x=1 -resume -worker -- sh -c './w "echo \$item"; echo late'
			done 2>err; grep -c 'after its last reply' err; wc -l < starts`, "1\nlate\n1\n1\n1\n1\n"},
		{"a pipeline", `printf 'job "j" {\ntask "t" {\ndriver = "exec"\nworker {}\nconfig {\ncommand = "%s/w"\n' "$PWD" > j.hcl
			printf 'args = ["echo >> %s/ran; echo x"]\n}\n}\n}' "$PWD" >> j.hcl
			for i in 1 2; do agent run -q j.hcl 2>&1; done; wc -l < ran`, "x\nx\n1\n"},
		{"-rerun keeps a setup", `printf 'job "j" {\nshell = "echo >> %s/ran"\ntask "t" {\n' "$PWD" > j.hcl
			printf 'setup { command = "echo >> %s/built" }\n}\n}' "$PWD" >> j.hcl
			agent run -q j.hcl 2>&1; agent run -q -rerun j.hcl 2>&1; wc -l < ran; wc -l < built`, "2\n1\n"},
		{"slow exit", `for items in '-sweep x=1' 'in/sub/*'; do agent run $items -worker -- './w true; sleep 600' 2>&1 |
			grep -c 'a worker was killed' & done; wait; agent run -sweep x=1 -worker -- ./w true 2>&1 | grep -c killed`, "1\n1\n0\n"},
		{"output between requests", `agent run -sweep x=1..300 -j1 -worker -- './w "echo x" | cat' >out 2>err
			echo $?; [ $(grep -cx x err) = 0 ] || grep -q 'after a reply belongs' err || echo unlabelled`, "0\n"},
		{"exit in a request", `START='echo loading' agent run -sweep x=1 -worker -- ./w exit 2>&1 |
			sed -n '/^1 of 1 failed/,$p' | grep -c loading; true`, "0\n"},
		{"the same in a feed", `mkfifo requests; agent run -feed -worker -- sh -c './w true; echo late' <requests >events 2>err &
			exec 5>requests; echo '{"id":1,"items":"YQA="}' >&5; await 'grep -q done events'; exec 5>&-; wait
			grep -vc '^{' events; cat err`, "0\nlate\n"},
		{"open file", `agent run -sweep x=1..3 -j1 -worker -o out -- ./w 'exec 5> $out.txt; [ $item = 2 ] || exec 5>&-' 2>err
			ls out; grep -m1 -c 'x=2.txt" was still open' err`, "results.csv\nx=1.txt\nx=3.txt\n1\n"},
		{"memory", `agent run -sweep x=1..3 -j1 -memory 32M -worker -- ./w '[ $item != 2 ] || tail /dev/zero; echo $item' 2>err | grep -v 2
			grep -c 'over -memory 32M' err; grep '^. of' err`, "1\n3\n1\n1 of 3 failed\n"},
		{"hang", `START='sleep 1.1' agent run -sweep x=1..3 -j1 -timeout 1s -worker -- ./w '[ $item != 2 ] || sleep 600; echo $item' 2>err
			grep -c 'after -timeout' err`, "1\n3\n1\n"},
		{"failed starts", `START='echo no model >&2; exit 4' agent run -sweep x=1..9 -j1 -worker -- ./w 2>err; echo $?; wc -l < starts
			grep -c 'failed to start 3 times.*code 4' err; grep -q 'no model' err || cat err`, "3\n3\n1\n"},
		{"second start", `START='[ $(wc -l < starts) = 3 ] || exit' agent run -sweep x=1,2 -j1 -worker -- ./w 'echo $item'`, "1\n2\n"},
		{"ctrl-c", `set -m; START='echo $$ > pid; sleep 600' agent run -sweep x=1 -worker -- ./w &
			await '[ -s pid ]'; kill -INT %1; wait %1; echo $?; kill -0 $(cat pid)`, "130\n"},
		{"dry run", `agent run 'in/**/*.txt' -worker -o out -dry-run -- ./w 'cp "$item" "$out"' | sh; diff -r in out`, ""},
		{"checkout", `agent run 'in/sub/*' -worker -o out -- ./w 'cp "$item" "$out"; false'; agent partition checkout last/0 d >&2
			sh d/run.sh 2>&1 | grep -o exit_code.*; cat d/out/z.txt`, "exit_code\":1}\n5\n"},
		{"placeholder", `agent run in/sub -worker -- ./w {} 2>&1 | head -1 | cut -c1-44`, "error: {} cannot be used in the command of a\n"},
	}
	for i := range scenarios {
		scenarios[i].script = withWorker + scenarios[i].script
	}
	runScenarios(t, scenarios)
}
