// Package requesttest parses command lines for the tests of the steps of `agent run`.
package requesttest

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/job/software"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/output"
)

// The traits of the usual targets.
var (
	Local   = target.Traits{Name: "local", Local: true, Inherits: true}
	SSH     = target.Traits{Name: "ssh", Remote: true}
	Slurm   = target.Traits{Name: "slurm", Remote: true, SharedFS: true, Inherits: true}
	Cluster = target.Traits{Name: "cluster", Remote: true, Standing: true}
)

// NewUI returns a UI without stdin, and what it writes.
func NewUI() (ui *output.UI, stdout, stderr *bytes.Buffer) {
	stdout, stderr = new(bytes.Buffer), new(bytes.Buffer)
	return &output.UI{Stdin: strings.NewReader(""), Stdout: stdout, Stderr: stderr}, stdout, stderr
}

// Parse parses the arguments of `agent run`, which are separated by spaces. Flags have two dashes.
func Parse(on target.Traits, line string) (*request.Request, error) {
	c := &cobra.Command{Use: "run"}
	flags := request.Bind(c.Flags())
	if err := c.ParseFlags(strings.Fields(line)); err != nil {
		return nil, err
	}
	ui, _, _ := NewUI()
	return flags.Parse(ui, c, c.Flags().Args(), on, nil)
}

// Work returns the planned work of a command line whose items are these values. Without any, the command runs once.
func Work(t *testing.T, on target.Traits, line string, values ...string) *workload.Work {
	t.Helper()
	req, err := Parse(on, line)
	if err != nil {
		t.Fatal(err)
	}
	o := items.Options{OutDir: req.Output.Dir, BatchSize: req.Items.BatchSize}
	if len(values) > 0 {
		o.Stdin = strings.NewReader(strings.Join(values, "\n"))
	}
	list, err := items.Read(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	w, err := workload.New(req, new(software.Environment), workload.Selection{List: list})
	if err != nil {
		t.Fatal(err)
	}
	return w.WithPlan(w.Command.Plan(nil))
}
