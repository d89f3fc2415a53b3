package pipelines

import "testing"

// linkPrelude has job, which writes w.hcl with the input d, and r, which runs it.
const linkPrelude = `r() { agent run w.hcl "$@"; }
job() { printf 'job "j" {\ninput "d" { source = "%s" }\n%s\nshell = "%s"\noutput "o" { merge = "concat" }\n}\n' "$@" >w.hcl; }
`

// TestPathsThroughLinks: a pipeline reads the files that a shell would, except for its own results and state.
func TestPathsThroughLinks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, script, want string }{
		{"parent of a link", `mkdir -p s/{a,data} h/data; ln -s ../s/a h/a
			for d in s h; do echo $d >$d/data/f; printf 'v\n%s\n' $d >$d/t.csv; done
			cd h/a; job ../data 'split { rows = "../t.csv" }' 'echo ${row.v} $(cat d/f) | tee o/f'; r; cd ..
			agent run a/w.hcl -o a/../out; cat ../s/out/j/o/f; cd a
			agent job run -local -file ../data/f -- cat f; agent job run -print -input ../data:/in -- true | grep -o './data'`,
			"s s\ns s\ns s\ns\ns/data\n"},
		{"own results and state", `mkdir ../scratch; echo a >f.txt; ln -s ../scratch out; ln -s "$XDG_STATE_HOME" state; ln -s .. up
			mkdir -p "$XDG_STATE_HOME/sheaf"; echo s >"$XDG_STATE_HOME/sheaf/s.txt"
			job . 'split { glob = "**/*.txt" }' 'cat ${item.path} >>o/all.txt'
			r -o out; r -o out -q 2>&1 | grep -c 'ignored.*/out.*/state.*/up'; cat out/j/o/all.txt
			ln -s out/j/o/all.txt g.txt; exits 3 r -o out 2>&1 | grep -c 'g.txt" is a link out of the source'`, "1\na\n1\n"},
		{"within the input", `mkdir -p d/{runs/B,s/A}; echo A >d/s/A/f; echo B >d/runs/B/f; ln -s ../runs/B d/s/B
			job d 'split { glob = "s/*/" }' 'cat ${item.path}/f'; r`, "A\nB\n"},
		{"beside a linked script", `mkdir -p ../repo/ref s d; ln -s ../../repo/t.sh s; echo x >../repo/list; echo y >../repo/ref/a
			echo 'd=$(dirname "$(readlink -f "$0")"); . "$d/lib.sh"; : $d/ref/*' >../repo/t.sh; echo 'cat "$d/list"' >../repo/lib.sh
			job d '' 'bash s/t.sh'; r; echo z >../repo/list; r`, "x\nz\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t)
			p.write("README", "")
			if got := p.script(linkPrelude + c.script); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
