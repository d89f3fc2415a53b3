package resume

import "testing"

// TestQuietNotes: -q hides the count line, but no note or warning.
func TestQuietNotes(t *testing.T) {
	const r = `r() { agent run -q -j 1 -resume "$@"; }; `
	scripts := map[string]script{
		"routine":     {line: `r 'c/*' -- cat; echo 3 | tee c/a >c/c; r 'c/*' -- cat`, stdout: "1\n2\n3\n2\n3\n", quiet: true},
		"variable":    {line: "r c/a -- true; K=1 r c/a -- true", want: "variables have changed"},
		"header":      {line: `printf 's1,x\ns2,y\n' >n.csv; exits 2 r -rows n.csv -- true {1} {2}`, want: "add -no-header"},
		"no output":   {line: `r 'c/*' -o o -- true {} {out}`, want: "2 tasks succeeded without a file"},
		"a filter":    {line: `r 'c/*' -o o -- '[ {/} = a ] || cp {} {out}'; ls o`, stdout: "b\n", quiet: true},
		"shared file": {line: `r 'c/*' -- 'cat {} >all'`, want: `several tasks have overwritten 1 file: "all"`},
		"pipeline": {line: `p() { printf 'job "j" {\nshell = "echo >o/x; exit %d"\noutput "o" {}\nretry { attempts = 1 }\n}' $1 >p.hcl
			agent run -q p.hcl -o out >/dev/null; }; p 0; exits 3 p 1`, want: "out/j is out of date"},

		"stem of a sweep": {line: `r -sweep C=0.1 -o o -- 'echo {out/.} >{out.}.t'; cat o/C=0.1.t`, stdout: "C=0.1\n", quiet: true},
		"stem of a key": {line: `touch v1.2_{a,b}.fq; r '*.fq' -group-by '(.*)_' -o o -- touch {out.}.t; ls o`, stdout: "v1.2.t\n",
			quiet: true},
		"stem of a name": {line: `touch s.fq c/s.fq; r '**/*.fq' -group-by '([^/]*)$' -o o -- touch {out.}.t; ls o`, stdout: "s.t\n",
			quiet: true},
		"stem of a piece": {line: `r c/a -pipe -o o -- 'cat >{out.}.t'; ls o`, stdout: "a.000000.t\n", quiet: true},
	}
	for name, s := range scripts {
		s.line = r + s.line
		scripts[name] = s
	}
	runScripts(t, scripts)
}
