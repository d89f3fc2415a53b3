package run

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/envvar"
)

// conditionsFile in the state directory has the conditions of the finished items.
const conditionsFile = "conditions"

// conditions are what a run has to know about earlier ones, apart from the journal.
type conditions struct {
	Inherited *envvar.Snapshot // the variables of the oldest finished item
	Table     []byte           // the digest of the last results.csv
}

// noteChangedVariables names the variables that have changed since finished items ran, and that are not compared.
func (r *Runner) noteChangedVariables() {
	if r.journal.FinishedTasks() > 0 && r.inheritsVariables() {
		if names := r.readConditions().Inherited.Changed(os.Environ(), r.taskFlags.env); len(names) > 0 {
			r.UI.Notef("variables have changed since finished items ran: %s; if that changes their results, run everything again, "+
				"and add -env NAME to have -resume compare one", output.Escape(strings.Join(names, ", ")))
		}
	}
	r.updateConditions(func(c *conditions) {
		if c.Inherited == nil || r.journal.FinishedTasks() == 0 {
			c.Inherited = envvar.Take(os.Environ())
		}
	})
}

func (r *Runner) readConditions() (c conditions) {
	if data, err := os.ReadFile(filepath.Join(r.state.Path, conditionsFile)); err == nil {
		_ = json.Unmarshal(data, &c) // it is replaced as a whole
	}
	return c
}

// updateConditions changes the conditions, if the run can be resumed.
func (r *Runner) updateConditions(change func(*conditions)) {
	if r.journal == nil || r.outputFlags.dryRun {
		return
	}
	c := r.readConditions()
	change(&c)
	data, _ := json.Marshal(c) // strings and bytes
	name := filepath.Join(r.state.Path, conditionsFile)
	if os.WriteFile(name+".new", data, 0o600) == nil { // the journal reports a disk that fails
		_ = os.Rename(name+".new", name)
	}
}
