package upgrade

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// wordsJob is that of docs/quickstart.md. It leaves nearly everything to the defaults.
const wordsJob = `job "words" {
  reuse = true
  input "texts" { source = "texts" }
  split { glob = "*.txt" }
  shell = "echo ${item.name} $(wc -w < ${item.path}) > counts/words.txt"
  output "counts" { merge = "concat" }
}`

// quickstart is a user's directory with wordsJob.
type quickstart struct {
	t     *testing.T
	dir   string
	texts int
	want  string // the result for those texts
}

func newQuickstart(t *testing.T) *quickstart {
	t.Helper()
	q := &quickstart{t: t, dir: harness.TempDir(t)}
	harness.WriteFile(t, filepath.Join(q.dir, "words.hcl"), wordsJob)
	return q
}

// check adds a text, so that some client must run a task, and runs the job with the command line of a binary.
func (q *quickstart) check(c *cluster, binary string) {
	q.t.Helper()
	q.texts++
	name, out := fmt.Sprintf("%03d.txt", q.texts), fmt.Sprint("result-", q.texts)
	harness.WriteFile(q.t, filepath.Join(q.dir, "texts", name), "one fish\n")
	q.want += name + " 2\n"
	cli := harness.Command{Binary: binary, Env: c.Leader().Env(), Dir: q.dir}
	cli.MustRun(q.t, "job", "run", "-on", "cluster", "-timeout", harness.Timeout.String(), "-o", out, "words.hcl")
	if got := harness.ReadFile(q.t, q.dir, out, "outputs/counts/words.txt"); got != q.want {
		q.t.Fatalf("got the result %q, want %q", got, q.want)
	}
}
