// Package orphan deals with the runs that a killed command has left on a cluster.
package orphan

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// orphanFile in the state directory has a record for as long as a run in place has results that are not collected.
	orphanFile = "orphan"
	// orphanTimeout bounds the wait for the tasks of an orphan to end, and for each of its results. Their node may be lost.
	orphanTimeout = time.Minute
	// lingerTime is how long tasks may live after their run was cancelled, or after a temporary cluster has lost its server.
	lingerTime = time.Minute
)

// record describes a run whose tasks may write to the user's files after its command has ended.
type record struct {
	Run          string // "" on a temporary cluster, which nobody can query later
	Region       string // as selected for the run
	Pieces       bool   // they are cut again, so its results do not count
	Staging      string // "" without {out}
	KeepReplaced bool
}

// Record prepares for the death of this command, before a run in place is submitted. run is "" on a temporary cluster.
func Record(state *resume.State, w *workload.Work, out *outdir.Dir, run sheaf.RunID, region string) error {
	if state.Journal == nil {
		return nil
	}
	o := record{Run: string(run), Region: region, Pieces: w.Pieces != nil}
	if w.Command.UsesOut() {
		o.Staging, o.KeepReplaced = out.StagingName(), out.KeepReplaced
	}
	var err error
	if o.Run != "" && !o.Pieces {
		err = state.Journal.SaveTasks(w.Plan.Len(), func(partition int) journal.Task {
			task := journal.Task{Units: w.Plan.Items(partition)}
			if o.Staging != "" {
				task.Out = w.Plan.Out(partition)
			}
			return task
		})
	}
	data, _ := json.Marshal(o) // strings and booleans
	if err = errors.Join(err, os.WriteFile(state.Path(orphanFile), data, 0o600)); err != nil {
		return fmt.Errorf("write the state of the run: %w", err)
	}
	return nil
}

// Forget removes what Record has written, once no task of the run can succeed any more.
func Forget(state *resume.State) {
	if state.Journal != nil {
		_ = os.Remove(state.Path(orphanFile)) // otherwise the next run finds nothing to add
		state.Journal.ForgetTasks()
	}
}
