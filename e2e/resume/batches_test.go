package resume

import (
	"strings"
	"testing"
)

// TestBatchesAndNumbers: a task that runs again has the members and the number that it had, whatever else is skipped.
func TestBatchesAndNumbers(t *testing.T) {
	const (
		first  = `echo ran:${1#c/} >&2; ` // announces a batch by its first item
		pack   = `r() { agent run 'c/*' "$@" -- sh pack; }; `
		rows   = `r() { printf '%s\n' "$@" | agent run -n 2 $F -- sh -c 'echo "$@" >z/$1' - {}; }; F=-resume; `
		index  = `echo '` + first + `cat "$@" >z/$SHEAF_PARTITION_INDEX' >pack; `
		hidden = `n=SHEAF_PARTITION; printenv ${n}_INDEX ${n}_COUNT | xargs`
	)
	for name, c := range map[string]struct{ line, files, calls, want string }{
		"edits": {line: "r -n 2; echo B >c/b; echo H >c/h; r -n 2 -resume", files: "b:Bd f:fH j:j", calls: "b b f f j"},
		"new items": {line: "r -n 2; echo c >c/c; echo k >c/k; echo J >c/j; r -n 2 -resume", files: "b:bd c:ck f:fh j:J",
			calls: "b c f j j", want: "4 of 7 items done"},
		"printed": {line: "echo '; echo $@' >>pack; r -n 2 >all; echo c >c/c; r -n 2 -resume >z/0",
			files: "0:c/bc/cc/dc/fc/hc/j b:b c:c d:d f:fh j:j"},
		"new code": {line: "r -n 2; echo c >c/c; r -n 2 -resume; echo >>pack; r -n 2 -resume", files: "b:bd c:c f:fh j:j"},
		"deleted":  {line: "r -n 2; rm c/d; r -n 2 -resume", files: "b:b f:fh j:j"},
		"first gone": {line: "r -n 2; rm c/b; r -n 2 -resume", files: "b:bd d:d f:fh j:j",
			calls: "b d f j", want: "3 of 4 items done"},
		"failed": {line: "echo X >c/h; exits 3 r -n 2; echo h >c/h; echo e >c/e; r -n 2 -resume", files: "b:bd e:e f:fh j:j"},
		"only failed": {line: "echo X | tee c/d >c/j; exits 3 r -max-bytes 4B; echo dd >c/d; echo j >c/j; r -max-bytes 4B -only-failed",
			files: "b:bdd f:fh j:j"},
		"smaller -n": {line: "r -n 3; echo D >c/d; r -n 2 -resume", files: "b:bD f:f h:hj",
			calls: "b b f h", want: "2 of 5 items done"},
		"larger -n":  {line: "r -n 2; echo D >c/d; echo J >c/j; r -n 3 -resume", files: "b:bD f:fh j:J"},
		"edited row": {line: rows + "r 1 2 3 4; r 1 x 3 y", files: "1:1x 3:3y"},
		"row gone":   {line: rows + "r 1 2 3 4; F=-only-failed r 1 3 4; r 1 3 4; rm z/3", files: "1:1"},
		"index": {line: index + "r; echo c >c/c; r -resume", files: "0:b 1:c 2:d 3:f 4:h 5:j",
			calls: "b c d d f f h h j j", want: "1 of 6 items done"},
		"batch index": {line: index + "r -n 2; echo g >c/g; r -n 2 -resume", files: "0:bd 1:fg 2:hj",
			calls: "b f f h j", want: "2 of 6 items done"},
		"count": {line: `echo '` + first + `echo $SHEAF_PARTITION_COUNT >z/${1#c/}' >pack; r -n 5; echo k >c/k; r -n 5 -resume`,
			files: "b:2 k:2", calls: "b b k", want: "COUNT changed"},
		"unseen mention": {line: `echo '` + hidden + ` >z/${1#c/}' >pack; r -n 2; rm z/*; echo H >c/h; r -n 2 -resume; rm -f z/[bj]`,
			files: "f:13"},
		"out": {line: `o() { agent run -sweep v=1..3 -o o "$@" -- '[ {v} != 3 -o -e ok ] && { ` + hidden + `; } >{out}'; }; ` +
			"exits 3 o; touch ok; o -only-failed; cp o/v=3 z", files: "v=3:23"},
		"worker": {line: `w() { agent run 'c/*' -worker -resume -- sh w; }; w; echo H >c/h; rm z/*; w`, files: "w:35"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, map[string]string{"c/b": "b\n", "c/d": "d\n", "c/f": "f\n", "c/h": "h\n", "c/j": "j\n",
				"pack": first + `cat "$@" >z/${1#c/}; ! grep -q X "$@"`, "w": numberWorker})
			got := p.mustRun(`mkdir z; ` + pack + c.line +
				`; cd z; for f in *; do echo $f:$(tr -d ' \n' <$f); done | xargs`)
			checkCalls(t, got, c.calls, c.want)
			if got.Stdout != c.files+"\n" || !strings.Contains(got.Stderr, c.want) {
				t.Errorf("got %q and %q, want %q and %q", got.Stdout, got.Stderr, c.files, c.want)
			}
		})
	}
}

// TestBatchSizes: after a change of -n or -max-bytes, batches that have printed are formed anew.
func TestBatchSizes(t *testing.T) {
	sum := func(flags string) string {
		return `agent run 'c/*' ` + flags + ` -- awk '{s+=$1} END{print s; print "ran:" s >"/dev/stderr"}' {}; `
	}
	runScripts(t, map[string]script{
		"other -n": {line: sum("-n 2") + "echo 3 >c/c; " + sum("-n 3 -resume"), stdout: "3\n6\n",
			calls: "3 6", want: "-n or -max-bytes changed"},
		"other -max-bytes": {line: sum("-max-bytes 2B") + sum("-max-bytes 9B -resume"), stdout: "1\n2\n3\n",
			calls: "1 2 3", want: "2 to run"},
		"after -only-failed": {line: sum("-max-bytes 2B") + sum("-n 2 -only-failed") + sum("-n 2 -resume"),
			stdout: "1\n2\n1\n2\n3\n", calls: "1 2 3"},
		"same size": {line: sum("-n 2") + sum("-n 2 -resume"), stdout: "3\n3\n", calls: "3", want: "0 to run"},
		"silent batches": {line: `for n in 2 3; do agent run 'c/*' -n $n -resume -- sh -c 'echo ran:$# >&2' -; done`,
			calls: "2", want: "0 to run"},
		"numbered files": {line: `r() { agent run 'c/*' -n 2 -resume -- 'echo ran:{#} >&2; cat {} >p{#}'; }; ` +
			`touch c/{c,d}; r; echo 0 >c/0; r; cat p?`,
			stdout: "0\n1\n2\n", calls: "1 1 2 2 3", want: "5 to run", absent: "warning"},
	})
}

// numberWorker writes the index and the count of its last request to z/w.
const numberWorker = `exec 3<"$SHEAF_WORKER_IN" 4>"$SHEAF_WORKER_OUT"
echo '{"ready":1}' >&4
while read -r line <&3; do
	field() { printf '%s\n' "$line" | sed "s/.*$1\": *\"\([^\"]*\).*/\1/"; }
	echo "$(field _INDEX) $(field _COUNT)" >z/w
	echo "{\"id\":\"$(field '"id')\",\"exit_code\":0}" >&4
done
`
