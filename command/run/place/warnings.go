package place

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/uptodate"
)

// WarnAboutResults reports results that are probably not what the user expects. progress may be nil.
func (o *Out) WarnAboutResults(progress *uptodate.Progress) {
	command := o.work.Command
	if command.UsesOut() {
		o.warnStale(progress)
	}
	if command.WritesOut() && o.committed.Load() > 0 {
		o.warnMisplaced()
	}
}

// warnMisplaced reports tasks whose results may have gone elsewhere. If some have results, the command is more likely a filter.
func (o *Out) warnMisplaced() {
	empty := o.empty.Load()
	if empty < o.committed.Load() {
		return
	}
	remedy := "check where the command writes its results: " +
		"{out} is an absolute path; if the program puts a directory before it, write ./{out}"
	if o.work.Command.NeedsRelativeOut() {
		remedy = "{out} is a relative path here: before a cd, save it with o=$(realpath {out})"
	}
	o.ui.Warnf("%s succeeded without a file in {out}\n%s", phrase.Count(int(empty), "task"), remedy)
}

// warnStale warns about outputs of an earlier run that had more pieces or batches: a glob over -o would count records twice.
func (o *Out) warnStale(progress *uptodate.Progress) {
	w := o.work
	var name, noun string
	switch {
	case w.Pieces != nil:
		name, noun = w.Pieces.StaleOutput(w.Request.Output.Dir), "pieces"
	case w.List.Numbered() && w.List.Len() > 0 && w.List.Out(0) != "":
		name, noun = o.findStaleBatch(progress), "batches"
	}
	if name != "" {
		o.ui.Warnf("%q is left from a run with more %s, so -o has some records twice\nremove the old outputs, and run again", name, noun)
	}
}

// findStaleBatch returns an output with the number after that of the last batch, or "".
func (o *Out) findStaleBatch(progress *uptodate.Progress) string {
	req, next := o.work.Request, strconv.Itoa(o.work.List.Len()+1)
	entries, _ := os.ReadDir(req.Output.Dir) // a missing directory has none
	for _, e := range entries {
		afterNumber := strings.TrimLeft(e.Name(), "0123456789")
		if e.Name() != next+afterNumber {
			continue
		}
		info, err := e.Info()
		if err != nil {
			continue
		}
		if req.Resume.Mode == uptodate.Resume && progress.WrittenEarlier(info) { // the journal reports its own leftovers
			continue
		}
		return filepath.Join(req.Output.Dir, e.Name())
	}
	return ""
}
