package pipelines

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestSimpleCommandsStartNoBash: a new spelling of references would silently bring bash back. The bash in PATH counts its starts.
func TestSimpleCommandsStartNoBash(t *testing.T) {
	t.Parallel()
	const define = `mkdir in; echo 1 >in/a; echo 2 >'in/b c'; starts() { wc -l <"$RAN"; : >"$RAN"; }
		job() { printf '%s\n' 'job "j" {' "$1" "shell = \"$2\"" 'output "out" {}' '}' >j.hcl; agent run j.hcl -o o; starts; }
		files='input "in" { source = "in" }
		split { glob = "*" }'; `
	for name, c := range map[string]struct{ script, want string }{
		"items":            {`job "$files" 'sort ${item.path} > out/${item.name}.txt'; cat o/j/out/*`, "0 1 2"},
		"stdin":            {`job "$files" 'wc -l < in/${item.name} > out/${item.name}'; cat o/j/out/*`, "0 1 1"},
		"rows":             {`job 'split { sweep = { x = "1..2" } }' 'expr ${row.x} + 1 > out/${row.x}'; cat o/j/out/*`, "0 2 3"},
		"a count":          {`job 'count = 2' 'expr ${partition.index} + 1 > out/${partition.index}'; cat o/j/out/*`, "0 1 2"},
		"a quoted command": {`agent run 'in/*' -- 'sort <{} >{/}.txt 2>&1'; starts; cat *.txt`, "0 1 2"},
		"with -resume":     {`agent run -resume 'in/*' -o o -- 'sort {} >{out}'; starts; cat o/*`, "0 1 2"},
		"a pipe":           {`job "$files" 'sort ${item.path} | uniq > out/${item.name}'; cat o/j/out/*`, "2 1 2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.EachUser(t, func(t *testing.T, user harness.User) {
				p := newProject(t)
				p.user = user
				p.write("bin/bash", "#!/bin/sh\necho >>\"$RAN\"; exec /bin/bash \"$@\"\n")
				if got := strings.Join(strings.Fields(p.script(define+c.script)), " "); got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

// TestResumeSeesRedirections: the driver opens these files itself, also before bash takes over for a script without #!.
func TestResumeSeesRedirections(t *testing.T) {
	t.Parallel()
	for name, header := range map[string]string{"simple": "#!/bin/sh", "after a fallback": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t)
			p.write("bin/tool", header+"\necho $1 >>\"$RAN\"; cat\n")
			const script = `chmod +x bin/tool; mkdir side out; echo 1 >side/a; echo 2 >side/b
				r() { agent run -resume -sweep n=a,b -- 'tool {n} <side/{n} >out/{n}'; echo "($(sort "$RAN" | xargs))"; : >"$RAN"; }
				r; r; echo 3 >side/a; r; rm out/b; r; r; cat out/*`
			if got, want := strings.Join(strings.Fields(p.script(script)), " "), "(a b) () (a) (b) () 3 2"; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
