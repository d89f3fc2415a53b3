package report

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/internal/resulttable"
)

// WasSaved reports whether this run has written results.csv. t may be nil.
func (t *Table) WasSaved() bool { return t != nil && t.saved != nil }

// SaveProgress is Save for a run that continues.
func (t *Table) SaveProgress(ui *output.UI, out *place.Out, state resume.State) error {
	return t.save(ui, out, state, false)
}

// Save writes results.csv. An existing file is moved aside, unless the new one only updates what this command wrote.
func (t *Table) Save(ui *output.UI, out *place.Out, state resume.State) error {
	return t.save(ui, out, state, true)
}

func (t *Table) save(ui *output.UI, out *place.Out, state resume.State, isFinal bool) error {
	req, list, path := t.work.Request, t.work.List, out.Dir.Path(place.TableName)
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
		merged, others := resulttable.Merge(earlier, current, columns, cmp.Or(len(list.Parameters()), columns))
		if others == 0 || !req.Resume.SkipsItems() {
			isUpdate = isUpdate && others == 0
			break
		}
		current = merged // a resumed sweep keeps the rows of the combinations that it leaves out
		if isFinal && state.Progress.StartsOver() {
			ui.Warnf("%s keeps %s of other combinations, which ran with other code\nto update them, resume the whole sweep",
				strings.TrimSuffix(req.Output.Name(), "/")+"/"+place.TableName, output.Count(others, "row"))
		}
	}
	isUpdate = isUpdate || bytes.Equal(earlier, current) || resulttable.Covers(current, earlier, columns) && state.IsUneditedTable(earlier)
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && !isUpdate {
		if err := moveAside(ui, out.Dir, path); err != nil {
			return err
		}
	}
	state.NoteTable(current)
	t.saved = new(sha256.Sum256(current))
	return out.WriteTable(current)
}

// moveAside moves a table to a new directory kept-N, as `agent job run` does.
func moveAside(ui *output.UI, out *outdir.Dir, path string) error {
	for n := 1; ; n++ {
		dir := out.Path("kept-" + strconv.Itoa(n))
		if err := os.Mkdir(dir, 0o777); errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return err
		}
		kept := dir + "/" + place.TableName
		if err := os.Rename(path, kept); err != nil {
			return err
		}
		ui.Warnf("%q was edited, or is not from this command and these items: moved it to %q", path, kept)
		return nil
	}
}
