package copies

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/returned"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// receiver moves the downloaded files of partitions into place.
type receiver struct {
	work   *workload.Work
	out    *place.Out
	layout layout
	tasks  []returned.Task // see selection
	keeper *upload.Keeper
	files  *returned.Receiver
	missed *project.Missed
	needed string // the missed file that an error names

	downloads map[int]*download // of the partitions that are not committed yet
	deleted   map[string]int    // how many files a task has deleted, by the first of them: all workers delete the same ones
	oneDelete string            // an example
	nearPiece bool              // a task has returned a file in piecesDir
}

func newReceiver(in execution.Inputs, l layout, tasks []returned.Task, keeper *upload.Keeper) *receiver {
	req := in.Work.Request
	return &receiver{work: in.Work, out: in.Out, layout: l, tasks: tasks, keeper: keeper, files: returned.NewReceiver(l.tree, in.OnReturn),
		missed:  l.tree.NewMissed(runpath.NewScope(req.Resume.Ignore), req.Output.Dir, req.Command...),
		deleted: map[string]int{}}
}

func (r *receiver) NoteEnd(e api.Ended, trace *deps.Trace) error {
	failed := e.State == sheaf.PartitionFailed
	missed, ok := errors.AsType[*deps.MissedError](r.missed.Add(trace, failed))
	if !ok || failed {
		return nil
	}
	r.needed = missed.Path
	if d := r.downloads[e.Partition]; d != nil {
		d.discard()
		delete(r.downloads, e.Partition)
	}
	return missed
}

// Receive moves the files of a partition into place: all of them, or none if one would destroy something.
func (r *receiver) Receive(e api.Ended) (receipt execution.Receipt, err error) {
	d := r.downloads[e.Partition]
	defer delete(r.downloads, e.Partition)
	defer d.discard()
	out, others, err := r.divideFiles(d)
	if err != nil {
		return receipt, err
	}
	receipt.Stale = r.hasChangedItem(e.Partition)
	task := r.describeTask(e.Partition, d)
	if others, err = r.files.Check(task, others); err != nil {
		if conflict, ok := errors.AsType[*returned.ConflictError](err); ok {
			err = fmt.Errorf("%w: those of %q and %q", err, r.work.Label(conflict.Other), r.work.Label(e.Partition))
		}
		return receipt, err
	}
	results, err := r.stageOut(d, e.Partition, out)
	if err != nil {
		return receipt, err
	}
	if receipt.Outputs, err = r.out.Commit(e.Partition, d.sent...); err != nil {
		return receipt, err
	}
	for _, name := range results {
		r.files.NoteResult(name)
	}
	r.noteUnreturned(&d.changes)
	return receipt, r.moveOthers(task, d, others)
}

// divideFiles returns the files of a partition that are in its {out}, and the others.
func (r *receiver) divideFiles(d *download) (out, others []returned.File, err error) {
	files, err := r.listFiles(d)
	if err != nil {
		return nil, nil, err
	}
	if above := string(d.changes.Above); above != "" {
		return nil, nil, &returned.KeptError{Path: path.Join(r.layout.tree.RootPath(), above), Reason: returned.OutsideReason}
	}
	for _, f := range files {
		if err := r.files.UnlockCopy(&f); err != nil {
			return nil, nil, err
		}
		switch _, isOut := r.layout.cutOut(f.Path); {
		case isOut && r.work.Command.UsesOut():
			out = append(out, f)
		case f.Path != "" && f.Path != r.layout.remoteOut:
			others = append(others, f)
		}
	}
	return out, others, nil
}

// hasChangedItem reports whether the user has changed an item of a partition since it was sent.
func (r *receiver) hasChangedItem(partition int) bool {
	if partition >= len(r.tasks) || r.work.List.Kind == items.Pieces {
		return false
	}
	for member := range r.work.Plan.Members(partition) {
		if slices.ContainsFunc(r.work.List.Values(member), r.layout.tree.Changed) {
			return true
		}
	}
	return false
}

func (r *receiver) describeTask(partition int, d *download) returned.Task {
	task := returned.Task{Partition: partition}
	if partition < len(r.tasks) {
		task = r.tasks[partition]
	}
	for _, name := range d.changes.Journals {
		if p, err := r.layout.tree.Path(string(name)); err == nil {
			task.DeletedJournals = append(task.DeletedJournals, p)
		}
	}
	return task
}

// moveOthers moves the files outside {out} into place, and gives directories their attributes.
func (r *receiver) moveOthers(task returned.Task, d *download, files []returned.File) error {
	for _, f := range files {
		r.keeper.Preserve(f.Path)
		r.nearPiece = r.nearPiece || strings.HasPrefix(f.Path, piecesDir+"/")
	}
	if err := r.setDirModes(d, d.changes.ChangedDirs); err != nil { // first, because the task may have made one writable
		return err
	}
	if err := r.files.Move(task, files); err != nil {
		return err
	}
	r.setDirTimes(d)
	return r.setDirModes(d, d.changes.DirModes)
}

// listFiles returns the directories of a partition that have their own permissions, its files, its empty directories and its links.
func (r *receiver) listFiles(d *download) (files []returned.File, err error) {
	for _, err := range d.errs {
		if err != nil {
			return nil, err
		}
	}
	add := func(name, link []byte) {
		p, pathErr := r.layout.returnedPath(string(name))
		files = append(files, returned.File{Path: p, Link: string(link)})
		err = errors.Join(err, pathErr)
	}
	for _, dir := range d.changes.DirModes {
		add(dir.Path, nil)
		files[len(files)-1].Mode = fs.FileMode(dir.Mode).Perm() | 0o700
	}
	replaced := map[string]bool{}
	for _, name := range d.changes.Replaced {
		replaced[string(name)] = true
	}
	unreadable := map[string]bool{}
	for _, m := range d.changes.Unreadable {
		unreadable[string(m.Path)] = true
	}
	for i, f := range d.files {
		remotePath := d.record.Files[i].Path
		f.Replaced = replaced[remotePath]
		if f.Staged != "" && unreadable[remotePath] {
			f.Mode &^= 0o400
			err = errors.Join(err, os.Chmod(f.Staged, f.Mode))
		}
		files = append(files, f)
	}
	for _, dir := range d.changes.Dirs {
		add(dir, nil)
	}
	for _, link := range d.changes.Links {
		add(link.Path, link.Target)
		files[len(files)-1].Modified = link.Modified
	}
	return files, err
}

// stageOut lays out the {out} of a partition as a local task would have, and returns the names that its files will get.
func (r *receiver) stageOut(d *download, partition int, files []returned.File) (names []string, err error) {
	if !r.work.Command.UsesOut() {
		return nil, nil
	}
	dir, err := r.out.PrepareReceipt(partition)
	if err != nil {
		return nil, err
	}
	links, root := map[string]bool{}, filepath.Clean(r.out.Dir.AbsStaging(partition))
	d.outDir = filepath.ToSlash(strings.TrimPrefix(dir, root))
	for _, f := range files {
		name, _ := r.layout.cutOut(f.Path)
		for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
			if links[parent] {
				return nil, fmt.Errorf("the task returned %q, which is below one of its links", name)
			}
		}
		staged := filepath.Join(dir, filepath.FromSlash(name))
		final := filepath.ToSlash(strings.TrimPrefix(staged, root)[1:])
		_, taken := r.out.Dir.Owner(final) // the commit reports that
		if !taken && r.layout.tree.ChangedSinceStart(r.out.Dir.Path(final)) {
			return nil, &returned.KeptError{Path: r.out.Dir.Path(final), Reason: returned.ChangedReason}
		}
		links[name] = f.Link != ""
		isRelativeLink := f.Link != "" && !path.IsAbs(f.Link)
		if isRelativeLink && !filepath.IsLocal(path.Join(path.Dir(name), f.Link)) { // it leads out of {out}
			f.Link = r.layout.tree.LinkTo(path.Join(path.Dir(f.Path), f.Link), filepath.Dir(staged))
		}
		if _, err := os.Lstat(staged); err == nil && f.Staged != "" {
			return nil, &returned.KeptError{Path: r.out.Dir.Path(final), Reason: returned.TakenReason}
		}
		if err := f.Place(staged); err != nil {
			return nil, err
		}
		if !r.out.Dir.ForBucket {
			names = append(names, r.out.Dir.Path(final))
		}
	}
	return names, nil
}
