// Package orphan deals with the runs that a killed command has left on a cluster.
package orphan

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// recordFile in a state directory has a record for as long as runs of its command may be running, or have uncollected results.
	recordFile = "unfinished"
	// inPlaceFile is where 0.3.0 has the record's InPlace.
	inPlaceFile = "orphan"
)

// record describes the runs that a command may leave behind.
type record struct {
	// The runs on a standing cluster. The next command may select another cluster, region or namespace.
	Address   string        `json:"address"`
	Region    string        `json:"region"`
	Namespace string        `json:"namespace"`
	IDs       []sheaf.RunID `json:"ids"` // each after those that it needs

	InPlace *inPlaceRun `json:"in_place,omitempty"`
}

// inPlaceRun is a run whose tasks may write to the user's files after its command has ended. The journal has its plan.
type inPlaceRun struct {
	Run          string // "" on a temporary cluster, which nobody can query later
	Region       string // as selected for the run
	Pieces       bool   // they are cut again, so its results do not count
	Uploads      bool   // its outputs go to a bucket, so they do not count either
	Staging      string // "" without {out}
	KeepReplaced bool
}

// hasResults reports whether the next command collects the successes of the run.
func (r *inPlaceRun) hasResults() bool { return !r.Pieces && !r.Uploads }

// Tracker keeps the record of a command up to date, so that the next command can deal with its runs if it is killed. The methods of a nil
// Tracker do nothing.
type Tracker struct {
	dir    string
	record record
}

// Open reads the record in a state directory. It returns nil if that is nil.
func Open(state *statedir.Dir) *Tracker {
	if state == nil {
		return nil
	}
	t := &Tracker{dir: state.Path}
	// Usually there is no file. One that is incomplete belongs to a command that has submitted nothing.
	if data, err := os.ReadFile(filepath.Join(t.dir, recordFile)); err == nil {
		_ = json.Unmarshal(data, &t.record)
	}
	if data, err := os.ReadFile(filepath.Join(t.dir, inPlaceFile)); err == nil {
		_ = json.Unmarshal(data, &t.record.InPlace)
	}
	return t
}

func (t *Tracker) save() error {
	path := filepath.Join(t.dir, recordFile)
	if len(t.record.IDs) == 0 && t.record.InPlace == nil {
		_ = os.Remove(path) // otherwise the next command finds that its runs have ended
		return nil
	}
	data, _ := json.Marshal(t.record) // strings and booleans
	return durable.Replace(path, data)
}

// StopEarlier stops the runs of a killed command, whose results nobody collects. Add then lists runs of the cluster that env selects.
func (t *Tracker) StopEarlier(ctx context.Context, env execution.Env, namespace string) {
	if t == nil {
		return
	}
	old, conf := t.record, env.Conn.Config()
	t.record = record{Address: conf.Address, Region: conf.Region, Namespace: namespace, InPlace: old.InPlace}
	isElsewhere := old.Address != conf.Address || old.Namespace != namespace
	stop := func(id string) error {
		client, err := env.Conn.RegionClient(old.Region)
		if err != nil {
			return err
		}
		if isElsewhere { // Stop takes a missing run for an ended one
			if _, _, err := client.Summary(ctx, id, api.Read{}); err != nil {
				return err
			}
		}
		return execution.Stop(ctx, client, id)
	}
	for _, id := range slices.Backward(old.IDs) {
		if err := stop(string(id)); err != nil {
			env.UI.Warnf("run %s of a killed command may continue, in namespace %q at %s: %v",
				phrase.Escape(string(id)), old.Namespace, phrase.Escape(cmp.Or(old.Address, "the default address")), err)
		}
	}
}

// Add lists a run on a standing cluster, before it is submitted.
func (t *Tracker) Add(id sheaf.RunID) error {
	if t == nil {
		return nil
	}
	t.record.IDs = append(t.record.IDs, id)
	return t.save()
}

// Clear removes the runs of Add, once they have ended.
func (t *Tracker) Clear() {
	if t != nil {
		t.record.IDs = nil
		_ = t.save() // otherwise the next command finds that they have ended
	}
}

// AddInPlace describes a run in place, before it is submitted. run is "" on a temporary cluster.
func (t *Tracker) AddInPlace(in execution.Inputs, run sheaf.RunID, region string) (err error) {
	if t == nil {
		return nil
	}
	w := in.Work
	r := &inPlaceRun{Run: string(run), Region: region, Pieces: w.Pieces != nil, Uploads: in.Out.Uploads != nil}
	if w.Command.UsesOut() {
		r.Staging, r.KeepReplaced = in.Out.Dir.StagingName(), in.Out.Dir.KeepReplaced
	}
	if r.Run != "" && r.hasResults() {
		err = in.State.Recorder.SaveTasks(w.Plan.Len(), func(partition int) uptodate.Task {
			task := uptodate.Task{Units: w.Plan.Items(partition)}
			if r.Staging != "" {
				task.Out = w.Plan.Out(partition)
			}
			return task
		})
	}
	t.record.InPlace = r
	if err = errors.Join(err, t.save()); err != nil {
		return fmt.Errorf("write the state of the run: %w", err)
	}
	return nil
}

// ClearInPlace removes what AddInPlace has written, once no task of the run can succeed any more.
func (t *Tracker) ClearInPlace() {
	if t == nil || t.record.InPlace == nil {
		return
	}
	t.record.InPlace = nil
	// After an error, the next run finds nothing to add.
	_ = t.save()
	_ = os.Remove(filepath.Join(t.dir, inPlaceFile))
	uptodate.ForgetTasks(t.dir)
}
