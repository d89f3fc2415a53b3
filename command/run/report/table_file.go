package report

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"strconv"

	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/term/output"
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
	if err := t.protect(ui, out.Dir, state, earlier, isUpdate || bytes.Equal(earlier, current)); err != nil {
		return err
	}
	if isFinal && t.former != nil && !resulttable.Covers(current, t.former, columns) {
		write := func(kept string) error { return os.WriteFile(kept, t.former, 0o666) }
		if err := keep(ui, out.Dir, "had results of another command that this run has not replaced", write); err != nil {
			return err
		}
	}
	state.NoteTable(current)
	t.saved = new(sha256.Sum256(current))
	return out.WriteTable(current)
}

// protect moves the existing file aside. If another command has written it, only the end of the run shows whether that is needed.
func (t *Table) protect(ui *output.UI, out *outdir.Dir, state resume.State, content []byte, isUpdate bool) error {
	path := out.Path(place.TableName)
	if info, _ := os.Stat(path); info == nil || !info.Mode().IsRegular() || isUpdate {
		return nil
	}
	if t.former == nil && state.IsUneditedTable(content) { // that command's journal has its rows too
		t.former = content
		return nil
	}
	return keep(ui, out, "was edited, or is not from this command and these items", func(kept string) error {
		return os.Rename(path, kept)
	})
}

// keep has a table saved in a new directory kept-N, as `agent job run` does.
func keep(ui *output.UI, out *outdir.Dir, reason string, save func(kept string) error) error {
	for n := 1; ; n++ {
		dir := out.Path("kept-" + strconv.Itoa(n))
		if err := os.Mkdir(dir, 0o777); errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return err
		}
		kept := dir + "/" + place.TableName
		if err := save(kept); err != nil {
			return err
		}
		ui.Warnf("%q %s: moved it to %q", out.Path(place.TableName), reason, kept)
		return nil
	}
}
