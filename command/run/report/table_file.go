package report

import (
	"bytes"
	"cmp"
	"crypto/sha256"

	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/resulttable"
)

// WasSaved reports whether this run has written results.csv. t may be nil.
func (t *Table) WasSaved() bool { return t != nil && t.saved != nil }

// SaveProgress is Save for a run that continues.
func (t *Table) SaveProgress(out *place.Out, state resume.State) error {
	return t.save(out, state, false)
}

// Save writes results.csv. An existing file is moved aside, unless the new one only updates what this command wrote.
func (t *Table) Save(out *place.Out, state resume.State) error {
	return t.save(out, state, true)
}

func (t *Table) save(out *place.Out, state resume.State, isFinal bool) error {
	req, list := t.work.Request, t.work.List
	hasSweep, columns := len(req.Items.Sweeps) > 0, len(list.Titles())
	current := t.encodeAll(isFinal)
	var earlier []byte
	if keepsRows := hasSweep && req.Resume.SkipsItems() || state.Done != nil; keepsRows || req.Output.Bucket == nil {
		var err error
		if earlier, err = out.ReadTable(); err != nil {
			return err
		}
	}
	isFromThisRun := t.saved != nil && *t.saved == sha256.Sum256(earlier)
	isUpdate := earlier != nil && (isFromThisRun || state.IsOwnTable(earlier))
	switch {
	case state.Done != nil: // only the earlier table has the results of skipped items
		current, isUpdate = resulttable.Extend(earlier, append(state.Done.EarlierResults(), current), columns)
	case hasSweep:
		merged, others := resulttable.Merge(earlier, current, columns, cmp.Or(len(list.Parameters()), columns),
			req.Resume.SkipsItems() && state.Progress.StartsOver())
		if others == 0 || !req.Resume.SkipsItems() {
			isUpdate = isUpdate && others == 0
			break
		}
		current = merged // a resumed sweep keeps the rows of the combinations that it leaves out
	}
	var keep deliver.Reason
	switch {
	case isUpdate || bytes.Equal(earlier, current):
	case t.former == nil && earlier != nil && state.IsUneditedTable(earlier): // that command's journal has its rows too
		t.former = earlier // only the end of the run shows whether it has to be kept
	default:
		keep = deliver.Table
	}
	if isFinal && t.former != nil && req.Output.Bucket == nil && !resulttable.Covers(current, t.former, columns) {
		if err := out.Dir.KeepVersion(place.TableName, deliver.Table, t.former); err != nil {
			return err
		}
	}
	state.NoteTable(current)
	t.saved = new(sha256.Sum256(current))
	return out.WriteTable(current, keep)
}
