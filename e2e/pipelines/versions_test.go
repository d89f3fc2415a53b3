package pipelines

import (
	"strings"
	"testing"
)

// TestVersionsOfInputs: a checkout repeated a job's partitions, and an edit of a large input that kept its time did not.
func TestVersionsOfInputs(t *testing.T) {
	t.Parallel()
	const (
		// r prints the names of the tasks that have run. job writes the jobspec with a glob and further lines.
		define = `job() { printf '%s\n' 'job "j" {' 'input "in" { source = "in" }' "split { glob = \"$1\" }" "${@:2}" \
				'shell = "echo ${item.name} >>\"$RAN\"; sleep $(cat ~/.cache/pause)"' '}' >j.hcl; }
			r() { agent run j.hcl "$@"; echo "($(sort "$RAN" | xargs))"; : >"$RAN"; }
			checkout() { mv in old; (umask 027; cp -r old in); rm -r old; }
			patch() { touch -r $1 time; printf X | dd of=$1 bs=1 seek=$2 conv=notrunc status=none; touch -r time $1; }
			mkdir -p in ~/.cache; echo 0 >~/.cache/pause; echo 1 >in/a; echo 2 >in/b; job '*'; `
		plan        = `agent run -dry-run j.hcl | grep -o 'changed: .*'`
		directories = `rm in/?; mkdir -p in/a/x in/b; echo 1 >in/a/x/f; job '*/'; `
	)
	for name, c := range map[string]struct{ script, want string }{
		"a checkout":         {"r; checkout; r; patch in/b 0; r", "(a b) () (b)"},
		"the executable bit": {"r; chmod 600 in/a; chmod +x in/b; r", "(a b) (b)"},
		"a large file":       {"truncate -s 3M in/a; r; r; patch in/a 1234567; r; r", "(a b) () (a) ()"},
		"a large file that is read beside the tasks": {"truncate -s 3M in/a; echo 3 >~/.cache/pause; r; checkout; r", "(a b) ()"},
		"directories":             {directories + "r; checkout; r; mkdir in/b/empty; r; patch in/a/x/f 0; r", "(a b) () (b) (a)"},
		"by_time":                 {"r; job '*' 'by_time = true'; r; touch in/a; patch in/b 0; r; job '*'; r", "(a b) () (a) (b)"},
		"the plan blames no time": {"r; checkout; echo 3 >in/b; " + plan, "(a b) changed: /in/b"},
		"the plan names an edit that keeps the time": {"r; patch in/a 0; " + plan, "(a b) changed: /in/a"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t)
			p.write("README", "")
			if got := strings.Join(strings.Fields(p.script(define+c.script)), " "); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
