package run

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/launch"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/resultdir"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/outdir"
)

// hasTable reports whether the run writes results.csv.
func (r *Runner) hasTable() bool {
	return r.outputFlags.dir != "" && (r.list.Kind == items.Rows || r.list.Kind == items.Sweep)
}

// openOutDir opens the directory of -o, and protects the user's inputs in it.
func (r *Runner) openOutDir() error {
	dir := r.outputFlags.dir
	if dir == "" {
		return nil
	}
	if err := resultdir.CheckWritable(dir); err != nil {
		return err
	}
	out := outdir.New(items.GuardDash(dir))
	for item := range r.list.Len() {
		for _, file := range r.list.Files(item) {
			out.Protect(file)
		}
	}
	if table := r.itemFlags.rows; table != "" && table != "-" {
		out.Protect(table)
	}
	if r.hasTable() {
		if _, taken := out.Owner(resultsName); taken {
			return exit.Usagef("the table of results would replace %q, which has the rows\nname another directory with -o",
				r.itemFlags.rows)
		}
		out.Reserve(resultsName, outdir.Table)
	}
	open := out.Open
	if r.command.UsesOut() {
		out.LinkAll = r.command.ClimbsFromOut()
		open = func() error { return out.OpenForTasks(r.taskFlags.on != localName || r.setupFlags.image.driver != "") }
	}
	if err := open(); err != nil {
		return exit.Usagef("write to -o %q: %v", dir, err)
	}
	r.out = out
	r.removeAfterKill(out)
	return nil
}

// removeScript removes the directory $1. It does so again, because a task that was starting may have created its {out} meanwhile.
const removeScript = `for delay in 0 2; do sleep $delay; [ -e "$1" ] || exit 0; chmod -R u+rwX "$1"; rm -rf "$1"; done`

// removeEmptyScript is removeScript for a directory to which tasks may have moved their items: it stays if they have written anything.
const removeEmptyScript = `for delay in 0 2; do sleep $delay; [ -e "$1" ] || exit 0
find "$1" -mindepth 2 '(' -lname '*` + outdir.LinkMark + `*' -o -type d -empty ')' -delete; done
cd "$1" && ! find . -mindepth 1 | grep -Eqv '^\./` + outdir.OwnNames + `$' && rm -rf "$1"`

// removeAfterKill has the hidden files of dir removed if a command with a temporary cluster is killed.
func (r *Runner) removeAfterKill(dir *outdir.Dir) {
	if r.taskFlags.on != slurmName && !strings.HasPrefix(r.taskFlags.on, sshPrefix) {
		return
	}
	script := removeScript
	if dir == r.out && !r.uploadsFiles() {
		script = removeEmptyScript
	}
	if finish, err := launch.StartWatchdog(script, dir.Hidden("")); err == nil { // otherwise the next run removes them
		dir.OnClose = func() { _ = finish() }
	}
}

func (r *Runner) closeOutDir() {
	if r.out == nil {
		return
	}
	if r.leavesOut {
		r.out.Release()
	}
	if err := r.out.Close(); r.remoteFlags.sharedFS && errors.Is(err, fs.ErrPermission) {
		r.UI.Warnf("cannot remove unfinished outputs: %v\nif the agent runs as another user, only that user or root can remove %q",
			err, r.out.Hidden(""))
	} else if err != nil {
		r.UI.Warnf("cannot remove unfinished outputs: %v\nthe next run with this -o removes them", err)
	}
	r.noteRestored(r.out.Restored())
	placed, unchanged := r.out.Above()
	if len(placed) > 0 {
		r.UI.Notef("moved %s that tasks wrote above {out} into place, such as %q", output.Count(len(placed), "path"), placed[0])
	}
	if len(unchanged) > 0 {
		r.UI.Warnf("tasks moved or removed %s above {out}, but that changed only a link, so %q is still there\n"+
			"name such files without {out}", output.Count(len(unchanged), "path"), unchanged[0])
	}
}

// recoverOutDir gets back the items that the tasks of a killed run had moved to {out}, before the items are listed.
func (r *Runner) recoverOutDir() {
	if dir := r.outputFlags.dir; dir != "" && !r.outputFlags.dryRun {
		r.noteRestored(outdir.Recover(dir))
	}
}

// warnKeptOuts warns about the outputs that any run has kept instead.
func (r *Runner) warnKeptOuts() {
	dir := r.outputFlags.dir
	if dir == "" || r.outputFlags.dryRun {
		return
	}
	for _, kept := range outdir.Kept(dir) {
		r.UI.Warnf("the input of unfinished tasks was moved or deleted, so their {out} is kept in %q\n"+
			"it may have the only copy: take what you need, and remove the directory", kept)
	}
	for _, kept := range outdir.KeptAbove(dir) {
		r.UI.Warnf("files that tasks wrote outside {out} could not be put in place, so they are kept in %q, such as %q\n"+
			"they may be the only copies: move them, and remove the directory; to avoid this, name them without {out}",
			kept, strings.TrimPrefix(outdir.FirstFile(kept), kept+"/"))
	}
}

func (r *Runner) noteRestored(paths []string) {
	if len(paths) > 0 {
		r.UI.Notef("moved %s back from the {out} of unfinished tasks, such as %q", output.Count(len(paths), "item"), paths[0])
	}
}

// recordItems tells the directory of -o which files each task may move there.
func (r *Runner) recordItems() error {
	if r.plan == nil || !r.command.UsesOut() || r.once() || r.list.Kind == items.Pieces {
		return nil
	}
	err := r.out.RecordItems(r.plan.Len(), func(partition int) iter.Seq[string] {
		return func(yield func(string) bool) {
			for member := range r.plan.Members(partition) {
				for _, value := range r.list.Values(member) {
					if !yield(value) {
						return
					}
				}
			}
		}
	})
	if err != nil {
		return fmt.Errorf("write to -o %q: %w", r.outputFlags.dir, err)
	}
	return nil
}

// forCommand returns an absolute path in the hidden directory of -o as the command needs it.
func (r *Runner) forCommand(hidden string) string {
	if !r.command.NeedsRelativeOut() || r.workerFlags.enabled {
		return hidden
	}
	return r.out.Path(hidden[len(filepath.Dir(r.out.Hidden("")))+1:])
}

// prepareOut gives an attempt an empty place for its {out}.
func (r *Runner) prepareOut(partition int) error {
	if r.plan == nil {
		return r.prepareURLOut(partition)
	}
	return r.out.Prepare(partition, r.command.OutDirs(r.plan, partition)...)
}

// errSameOut begins the error about a path in the {out} of two tasks.
var errSameOut = errors.New("two tasks write")

// commitOut moves the files of a successful partition into place, and returns their names below -o.
func (r *Runner) commitOut(partition int) ([]string, error) {
	if !r.command.UsesOut() {
		return nil, nil
	}
	name := ""
	if r.plan != nil {
		name = r.plan.Out(partition)
	}
	files, err := r.out.Commit(partition, name)
	if err == nil {
		r.emptyOuts.add(len(files) == 0)
		r.checkOutputs(partition, files)
	}
	conflict, ok := errors.AsType[*outdir.ConflictError](err)
	if !ok {
		return files, err
	}
	switch conflict.Owner {
	case outdir.Item:
		return nil, fmt.Errorf("output %q would replace an item", conflict.Path)
	case outdir.Table:
		return nil, fmt.Errorf("output %q would replace the table of results", conflict.Path)
	case outdir.Earlier:
		return nil, fmt.Errorf("%w %q: the other one ran earlier", errSameOut, conflict.Path)
	}
	return nil, fmt.Errorf("%w %q: the other one is that of %q", errSameOut, conflict.Path, r.label(conflict.Owner))
}

// emptyOuts counts the successful tasks, and those of them that left no file in {out}.
type emptyOuts struct{ tasks, empty int }

func (e *emptyOuts) add(empty bool) {
	if e.tasks++; empty {
		e.empty++
	}
}

// warnEmptyOuts reports tasks whose results may have gone elsewhere. If others have results, the command is more likely a filter.
func (c *collector) warnEmptyOuts() {
	c.mu.Lock()
	e := c.emptyOuts
	c.mu.Unlock()
	if e.tasks == 0 || !c.command.WritesOut() {
		return
	}
	if c.command.ArchivesOut() { // the search cannot look into every format
		c.hiddenPath.found.CompareAndSwap(nil, new(fmt.Sprintf(hiddenOutFormat, "the command's archive")))
	}
	var warning string
	switch joined := c.findJoinedOut(); {
	case joined != "":
		warning = fmt.Sprintf("tasks wrote their results outside -o, such as %q\n%s", joined, joinedOutHint)
	case e.empty < e.tasks:
	case c.command.NeedsRelativeOut():
		warning = output.Count(e.empty, "task") + " succeeded without a file in {out}\n" +
			"{out} is a relative path here: before a cd, save it with o=$(realpath {out})"
	default:
		warning = output.Count(e.empty, "task") + " succeeded without a file in {out}\ncheck where the command writes its results: " +
			"{out} is an absolute path; if the program puts a directory before it, write ./{out}"
	}
	if warning != "" {
		c.UI.Warn(warning)
	}
}

// warnAppendedOuts warns about files that >> {out} seems to extend, but replaces.
func (r *Runner) warnAppendedOuts() {
	if r.plan == nil || !r.command.UsesOut() {
		return
	}
	files := slices.DeleteFunc(r.command.AppendedOuts(r.plan), func(path string) bool {
		info, err := os.Stat(path)
		return err != nil || !info.Mode().IsRegular() || info.Size() == 0
	})
	if len(files) > 0 {
		r.UI.Warnf("{out} starts empty, so appending to it replaces %s, such as %q\n"+
			"to keep their content, append to a path without {out}; if you mean to replace them, write > first",
			output.Count(len(files), "existing file"), files[0])
	}
}
