package resume

import "testing"

// TestProducts: files and rows keep their rules when a sweep multiplies them.
func TestProducts(t *testing.T) {
	const (
		files = `r() { agent run 'c/**' -sweep q=$1 -resume -prune -o o -- 'cp {} {out}; echo ran:{/}{q} >&2'; }; `
		rows  = `printf 'id,text\nb,x\n' >t.csv
			r() { agent run -rows t.csv -sweep m=$1 -resume -prune -o o -- 'echo {} >{out//}/{id}; echo ran:{id}{m} >&2'; }; `
	)
	runScripts(t, map[string]script{
		"new value, changed file": {line: files + "r 1; echo 3 >c/a; r 1,2; cat o/q=*/a", stdout: "3\n3\n", calls: "a1 a1 a2 b1 b2"},
		"part, deleted file": {line: files + "r 0.5,2; r 2; rm c/a; r 0.5,2; echo o/*/*", stdout: "o/q=0.5/b o/q=2/b\n",
			calls: "a0.5 a2 b0.5 b2"},
		"subdirectory": {line: `mkdir c/s; touch c/s/x.txt c/y.txt; agent run 'c/**/*.txt' -sweep q=0.5 -o o -- cp {} {out.}.z; ` +
			"find o -name '*.z' | sort", stdout: "o/q=0.5/s/x.z\no/q=0.5/y.z\n"},
		"groups": {line: `agent run 'c/*' -group-by '(c)/' -sweep q=1,2 -- echo {key} {q} {}`, stdout: "c 1 c/a c/b\nc 2 c/a c/b\n"},
		"new row": {line: rows + "r 1/2,3; sed -i '1a a,y' t.csv; r 3; r 1/2,3; cat o/m=1%2F2/a; cut -d, -f1,3 o/results.csv | xargs",
			stdout: "a y\nid,m a,1/2 a,3 b,1/2 b,3\n", calls: "a1/2 a3 b1/2 b3"},
		"numbered rows": {line: rows + "agent run -rows t.csv -header 1 -sweep m=1,2 -o o -- touch {out}; ls o/*/*",
			stdout: "o/m=1/1\no/m=2/1\n"},
		"name of a column": {line: rows + "exits 2 agent run -rows t.csv -header 1 -sweep id=1 -- echo",
			want: "both a column and a parameter"},
		"batches": {line: "exits 2 agent run 'c/*' -n 2 -sweep q=1 -- echo", want: "cannot multiply the batches"},
	})
}
