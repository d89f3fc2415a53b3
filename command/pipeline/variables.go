package pipeline

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf"
)

// variablesFile in the state directory has, for each job, the snapshot of the variables that its oldest results ran with.
const variablesFile = "variables.json"

// watchVariables returns a function that names the variables which have changed although the runs have reused results.
func (p *Pipeline) watchVariables(dir string) (report func([]sheaf.RunSummary)) {
	path, env := filepath.Join(dir, variablesFile), os.Environ()
	var snapshots map[string]*envvar.Snapshot
	if data, err := os.ReadFile(path); err != nil || json.Unmarshal(data, &snapshots) != nil || snapshots == nil {
		snapshots = map[string]*envvar.Snapshot{}
	}
	now := envvar.Take(env)
	replace := func(outdated func(job int) bool) {
		changed := false
		for i, job := range p.Jobs {
			if outdated(i) && snapshots[job.Name] != now {
				snapshots[job.Name], changed = now, true
			}
		}
		if !changed {
			return
		}
		data, _ := json.Marshal(snapshots) // only strings
		if err := os.WriteFile(path, data, 0o600); err != nil {
			p.UI.Warnf("later runs will not name changed variables: %v", err)
		}
	}
	replace(func(i int) bool { return snapshots[p.Jobs[i].Name] == nil })
	return func(runs []sheaf.RunSummary) {
		var names []string
		for i, run := range runs {
			if job := p.Jobs[i]; run.Partitions.Reused > 0 && job.Task.Driver == "exec" {
				names = append(names, snapshots[job.Name].Changed(env, job.Task.Env)...)
			}
		}
		slices.Sort(names)
		if len(names) > 0 {
			p.UI.Notef("variables have changed since the reused partitions ran: %s; if that changes their results, add -rerun",
				output.Escape(strings.Join(slices.Compact(names), ", ")))
		}
		replace(func(i int) bool {
			return i < len(runs) && runs[i].Status == sheaf.RunSucceeded && runs[i].Partitions.Reused == 0
		})
	}
}
