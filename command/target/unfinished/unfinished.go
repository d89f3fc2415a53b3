// Package unfinished records the runs that a command would leave on a cluster if it were killed, so that the next one can deal with them.
package unfinished

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/durable"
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
	Runs
	InPlace *InPlaceRun `json:"in_place,omitempty"`
}

// Runs are on a standing cluster. The next command may select another cluster, region or namespace.
type Runs struct {
	Address   string        `json:"address"`
	Region    string        `json:"region"`
	Namespace string        `json:"namespace"`
	IDs       []sheaf.RunID `json:"ids"` // each after those that it needs
}

// InPlaceRun is a run whose tasks may write to the user's files after its command has ended. The journal has its plan.
type InPlaceRun struct {
	Run          string // "" on a temporary cluster, which nobody can query later
	Region       string // as selected for the run
	Pieces       bool   // they are cut again, so its results do not count
	Uploads      bool   // its outputs go to a bucket, so they do not count either
	Staging      string // "" without {out}
	KeepReplaced bool
}

// HasResults reports whether the next command collects the successes of the run.
func (r *InPlaceRun) HasResults() bool { return !r.Pieces && !r.Uploads }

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

// Reset returns the runs of a killed command. Add then lists runs of the cluster that next names.
func (t *Tracker) Reset(next Runs) (old Runs) {
	if t != nil {
		old, t.record.Runs = t.record.Runs, next
	}
	return old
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

// InPlace returns the run of SetInPlace, or nil.
func (t *Tracker) InPlace() *InPlaceRun {
	if t == nil {
		return nil
	}
	return t.record.InPlace
}

// SetInPlace describes a run in place, before it is submitted. t must not be nil.
func (t *Tracker) SetInPlace(r *InPlaceRun) error {
	t.record.InPlace = r
	return t.save()
}

// ClearInPlace removes that description and the plan of its run, once no task of the run can succeed any more.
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
