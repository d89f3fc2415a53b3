package upgrade

import (
	"maps"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// reusingJob runs a script, so that its results have traces. Its tasks get no variables of the caller.
const reusingJob = `variable "control" {}

job "upper" {
  reuse = true
  input "in" { source = "in" }
  split { glob = "*.txt" }
  retry { attempts = 1 }
  shell = "bash upper.sh ${var.control} ${item.path}"
}
`

const upperScript = `read -r name < "$2"
echo $name >> "$1/calls"
if [ -e "$1/fail-$name" ]; then exit 1; fi
echo ${name^^}
`

// TestLocalRunsStayReusable: this version reuses the partitions that a release has run for `agent job run -local`.
func TestLocalRunsStayReusable(t *testing.T) {
	const command = `agent job run -local -var control="$CONTROL" upper.hcl`
	files := map[string]string{"upper.hcl": reusingJob, "upper.sh": upperScript}
	maps.Copy(files, threeFiles)
	eachReleaseSince(t, level.Slices, func(t *testing.T, from *release) {
		p := newProject(t, from, files)
		p.checkFailure(command, "b", outcome{calls: []string{"a", "b", "c"}, stdout: "A\nC\n", code: exitTasksFailed})
		p.upgrade()
		p.check(command, outcome{calls: []string{"b"}, stdout: "A\nB\nC\n"})
		p.shell("echo x > in/3.txt")
		p.check(command, outcome{calls: []string{"x"}, stdout: "A\nB\nX\n"})
	})
}

// TestVersionsTakeOver: what a release has compared by time stays finished, also after a trial, and from then on survives a checkout.
func TestVersionsTakeOver(t *testing.T) {
	const (
		job = `job "j" {
  input "in" { source = "in" }
  split { glob = "*" }
  shell = "echo ${item.name} >>$CONTROL/calls"
}`
		checkout = "for f in in/a in/b; do cp $f copy; mv copy $f; done; "
		patch    = "touch -r in/c time; printf X | dd of=in/c bs=1 seek=7123457 conv=notrunc status=none; touch -r time in/c; "
	)
	eachReleaseSince(t, level.Samples, func(t *testing.T, from *release) {
		for name, command := range map[string]string{
			"job":     `agent run j.hcl "$@"`,
			"-resume": `agent run 'in/*' -resume -env CONTROL "$@" -- 'echo {/} >>$CONTROL/calls; head -c 1 {} >/dev/null'`,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				p := newProject(t, from, map[string]string{"j.hcl": job, "in/a": "a", "in/b": "b"})
				define := "r() { " + command + "; }; "
				p.check(define+"truncate -s 17M in/c; r", outcome{calls: []string{"a", "b", "c"}})
				p.upgrade()
				p.check(define+"r -limit 1; r; "+checkout+"r", outcome{})
				p.check(define+patch+"r", outcome{calls: []string{"c"}})
			})
		}
	})
}
