// Package orphan deals with a run in place that a killed command has left on a cluster.
package orphan

import (
	"errors"
	"fmt"

	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/target/unfinished"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
)

// Expect describes a run in place, before it is submitted. run is "" on a temporary cluster.
func Expect(t *unfinished.Tracker, in execution.Inputs, run sheaf.RunID, region string) (err error) {
	if t == nil {
		return nil
	}
	w := in.Work
	r := &unfinished.InPlaceRun{Run: string(run), Region: region, Pieces: w.Pieces != nil, Uploads: in.Out.Uploads != nil}
	if w.Command.UsesOut() {
		r.Staging, r.KeepReplaced = in.Out.Dir.StagingName(), in.Out.Dir.KeepReplaced
	}
	if r.Run != "" && r.HasResults() {
		err = in.State.Recorder.SaveTasks(w.Plan.Len(), func(partition int) uptodate.Task {
			task := uptodate.Task{Units: w.Plan.Items(partition)}
			if r.Staging != "" {
				task.Out = w.Plan.Out(partition)
			}
			return task
		})
	}
	if err = errors.Join(err, t.SetInPlace(r)); err != nil {
		return fmt.Errorf("write the state of the run: %w", err)
	}
	return nil
}
