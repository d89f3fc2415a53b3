package run

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/progress"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// downloadStreams is how many files are downloaded concurrently, to hide the latency of small ones.
	downloadStreams = 16
	// maxChangesBytes limits the list of a task's links and empty directories.
	maxChangesBytes = 64 << 20
)

// download is the output of a partition on its way into place.
type download struct {
	record  api.Record
	changes sheaf.WorkspaceChanges
	files   []project.Returned // those of {out} too
	errs    []error            // by file, or of the whole partition
	outDir  string             // where remoteOutDir is below -o
	stale   bool               // the user has changed one of its items since it was sent
}

func (t *uploads) attach(s *submission) {
	s.prefetch = func(ctx context.Context, batch []api.Ended) { t.downloads = t.prefetch(ctx, s.id, batch) }
	s.receive = t.receive
	s.isStale = func(partition int) bool { return t.downloads[partition].stale }
}

// prefetch downloads the outputs of the partitions that have succeeded. It waits for those that are unavailable as long as the run
// continues, because the run repeats a partition whose node is lost.
func (t *uploads) prefetch(ctx context.Context, run string, batch []api.Ended) map[int]*download {
	downloads := map[int]*download{}
	var pending []int
	for _, e := range batch {
		if e.State != sheaf.PartitionFailed {
			pending = append(pending, e.Partition)
		}
	}
	slices.Sort(pending)
	for lastRunning := time.Now(); len(pending) > 0; {
		maps.Copy(downloads, t.fetch(ctx, run, pending))
		if pending = slices.DeleteFunc(pending, func(partition int) bool {
			return !downloads[partition].isUnavailable()
		}); len(pending) == 0 {
			break
		}
		s, running := progress.RepeatLost(ctx, t.client, run)
		if running {
			lastRunning = time.Now()
		}
		if s.Status == sheaf.RunCancelled || time.Since(lastRunning) > progress.RetryTimeout ||
			wait.Sleep(ctx, progress.RetryDelay) != nil {
			break
		}
		for _, partition := range pending {
			downloads[partition].discard()
		}
	}
	return downloads
}

// isUnavailable reports whether a later attempt at the download may succeed.
func (d *download) isUnavailable() bool {
	return slices.ContainsFunc(d.errs, func(err error) bool {
		return slices.Contains([]sheaf.Class{sheaf.Unavailable, sheaf.TimedOut, sheaf.TooMany, sheaf.NotFound}, sheaf.ClassOf(err))
	})
}

// discard removes the files that were not moved into place.
func (d *download) discard() {
	for _, f := range d.files {
		if f.Staged != "" {
			_ = os.Remove(f.Staged) // otherwise it goes with its directory
		}
	}
}

// fetch makes one attempt at downloading the outputs of partitions, which are sorted.
func (t *uploads) fetch(ctx context.Context, run string, partitions []int) map[int]*download {
	var ranges sheaf.Ranges
	for _, partition := range partitions {
		ranges = ranges.Add(partition)
	}
	downloads, complete := map[int]*download{}, map[int]bool{}
	err := t.client.Records(ctx, run, ranges, false, func(r api.Record) error {
		if d := downloads[r.Partition]; d != nil {
			d.record.Files = append(d.record.Files, r.Files...)
		} else {
			downloads[r.Partition] = &download{record: r}
		}
		complete[r.Partition] = !r.More
		return nil
	})
	var group errgroup.Group
	group.SetLimit(downloadStreams)
	for _, partition := range partitions {
		if d := downloads[partition]; complete[partition] && d.record.ExitCode == 0 {
			t.start(ctx, &group, run, d)
		} else {
			downloads[partition] = &download{errs: []error{cmp.Or[error](err, sheaf.Unavailable.New("the output was lost with its node"))}}
		}
	}
	_ = group.Wait() // each download has its errors
	return downloads
}

// start starts the downloads of a partition's files.
func (t *uploads) start(ctx context.Context, group *errgroup.Group, run string, d *download) {
	d.files, d.errs = make([]project.Returned, len(d.record.Files)), make([]error, len(d.record.Files))
	for i, f := range d.record.Files {
		part := sheaf.Part{Partition: d.record.Partition, Attempt: d.record.Attempt, Size: f.Size, SHA256: f.SHA256}
		open := func(offset int64) (io.ReadCloser, error) {
			return t.client.File(ctx, run, part, f.Output, f.Path, offset)
		}
		if f.Output != changesOutput {
			continue
		}
		if f.Path == sheaf.WorkspaceChangesFile {
			group.Go(func() error {
				var data strings.Builder
				if d.errs[i] = copyFile(&data, f, maxChangesBytes, open); d.errs[i] == nil {
					d.errs[i] = json.Unmarshal([]byte(data.String()), &d.changes)
				}
				return nil
			})
			continue
		}
		file, dir := project.Returned{SHA256: f.SHA256, Mode: fs.FileMode(f.Mode).Perm(), Link: f.Link}, t.out
		file.Path, d.errs[i] = t.returnedPath(f.Path)
		if _, isOut := t.cutOut(file.Path); d.errs[i] == nil && (!isOut || dir == nil) {
			dir, d.errs[i] = t.openScratch()
		}
		if d.errs[i] == nil && f.Link == "" {
			file.Staged = dir.Hidden(fmt.Sprintf("file-%d-%d", d.record.Partition, i))
			group.Go(func() error {
				d.errs[i] = saveFile(file.Staged, f, t.setsUmask(), open)
				return nil
			})
		}
		d.files[i] = file
	}
}

// saveFile downloads a file. Unless its permissions are exact, it gets the caller's umask in place of the usual one of a node.
func saveFile(name string, f sheaf.File, exact bool, open func(offset int64) (io.ReadCloser, error)) error {
	mode := fs.FileMode(f.Mode).Perm()
	if !exact && (mode == 0o644 || mode == 0o755) {
		mode = (mode | usualUmask) &^ fs.FileMode(callerUmask)
	}
	out, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	if mode&fs.FileMode(callerUmask) != 0 {
		_ = out.Chmod(mode) // not every file system has permissions
	}
	if err := errors.Join(copyFile(out, f, f.Size, open), out.Close()); err != nil {
		return fmt.Errorf("download %q: %w", f.Path, err)
	}
	_ = os.Chtimes(name, time.Time{}, f.Modified) // some shares let only their owner set times
	return nil
}

// copyFile writes and verifies a file of at most limit bytes. It continues a broken transfer.
func copyFile(w io.Writer, f sheaf.File, limit int64, open func(offset int64) (io.ReadCloser, error)) error {
	hash := sha256.New()
	for offset := int64(0); offset < min(f.Size, limit); {
		body, err := open(offset)
		if err != nil {
			return err
		}
		n, err := io.CopyN(io.MultiWriter(w, hash), body, min(f.Size, limit)-offset)
		_ = body.Close() // only read
		if _, isWrite := errors.AsType[*fs.PathError](err); isWrite {
			return err
		}
		if offset += n; n == 0 {
			return sheaf.Unavailable.New("the transfer broke").WithCause(err)
		}
	}
	if hex.EncodeToString(hash.Sum(nil)) != f.SHA256 {
		return errors.New("its content does not match its digest")
	}
	return nil
}

// receive moves the files of a partition into place: all of them, or none if one would destroy something.
func (t *uploads) receive(e api.Ended, commitOut func() ([]string, error)) (outputs []string, err error) {
	d := t.downloads[e.Partition]
	defer d.discard()
	files, err := t.listFiles(d)
	if err != nil {
		return nil, err
	}
	if above := string(d.changes.Above); above != "" {
		return nil, &project.KeptError{Path: path.Join(t.tree.RootPath(), above), Reason: project.OutsideReason}
	}
	var out, returned []project.Returned
	for _, f := range files {
		if err := t.receiver.UnlockCopy(&f); err != nil {
			return nil, err
		}
		if _, isOut := t.cutOut(f.Path); isOut && t.command.UsesOut() {
			out = append(out, f)
		} else if f.Path != "" && f.Path != t.remoteOut {
			returned = append(returned, f)
		}
	}
	task := project.Task{Partition: e.Partition}
	if e.Partition < len(t.tasks) {
		task = t.tasks[e.Partition]
		for member := range t.plan.Members(e.Partition) {
			d.stale = d.stale || t.list.Kind != items.Pieces && slices.ContainsFunc(t.list.Values(member), t.tree.Changed)
		}
	}
	for _, name := range d.changes.Journals {
		if p, err := t.tree.Path(string(name)); err == nil {
			task.DeletedJournals = append(task.DeletedJournals, p)
		}
	}
	if returned, err = t.receiver.Check(task, returned); err != nil {
		if conflict, ok := errors.AsType[*project.ConflictError](err); ok {
			return nil, fmt.Errorf("%w: those of %q and %q", err, t.label(conflict.Other), t.label(e.Partition))
		}
		return nil, err
	}
	results, err := t.stageOut(d, e.Partition, out)
	if err != nil {
		return nil, err
	}
	if outputs, err = commitOut(); err != nil {
		return nil, err
	}
	for _, name := range results {
		t.tree.NoteResult(name)
	}
	if deleted, err := t.tree.Path(string(d.changes.FirstDeleted)); err == nil && len(d.changes.FirstDeleted) > 0 {
		// Only the first task of a worker counts what that deleted at its start, and it may have failed.
		t.deleted[deleted], t.oneDelete = max(t.deleted[deleted], d.changes.Deleted), deleted
	}
	for _, name := range d.changes.Kept {
		if p, err := t.tree.Path(string(name)); err == nil {
			t.receiver.NoteKept(p)
		}
	}
	if p, err := t.tree.Path(string(d.changes.Special)); err == nil {
		t.receiver.NoteSpecial(strings.Replace(p, t.remoteOut, "{out}", 1))
	}
	if p, err := t.tree.Path(string(d.changes.HardLink)); err == nil {
		t.receiver.NoteHardLink(strings.Replace(p, t.remoteOut, "{out}", 1))
	}
	for _, f := range returned {
		t.keeper.Preserve(f.Path)
		t.nearPiece = t.nearPiece || strings.HasPrefix(f.Path, remotePiecesDir+"/")
	}
	if err := t.setDirModes(d, d.changes.ChangedDirs); err != nil { // first, because the task may have made one writable
		return outputs, err
	}
	if err := t.receiver.Move(task, returned); err != nil {
		return outputs, err
	}
	t.hiddenPath.checkReturned(returned)
	t.setDirTimes(d)
	return outputs, t.setDirModes(d, d.changes.DirModes)
}

// listFiles returns the directories of a partition that have their own permissions, its files, its empty directories and its links.
func (t *uploads) listFiles(d *download) (files []project.Returned, err error) {
	for _, err := range d.errs {
		if err != nil {
			return nil, err
		}
	}
	add := func(name, link []byte) {
		p, pathErr := t.returnedPath(string(name))
		files, err = append(files, project.Returned{Path: p, Link: string(link)}), errors.Join(err, pathErr)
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
		if f.Replaced = replaced[d.record.Files[i].Path]; f.Staged != "" && unreadable[d.record.Files[i].Path] {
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
func (t *uploads) stageOut(d *download, partition int, files []project.Returned) (names []string, err error) {
	if !t.command.UsesOut() {
		return nil, nil
	}
	dir, err := t.openOutStaging(partition)
	if err != nil {
		return nil, err
	}
	links, root := map[string]bool{}, filepath.Clean(t.out.AbsStaging(partition))
	d.outDir = filepath.ToSlash(strings.TrimPrefix(dir, root))
	for _, f := range files {
		name, _ := t.cutOut(f.Path)
		for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
			if links[parent] {
				return nil, fmt.Errorf("the task returned %q, which is below one of its links", name)
			}
		}
		staged := filepath.Join(dir, filepath.FromSlash(name))
		final := filepath.ToSlash(strings.TrimPrefix(staged, root)[1:])
		if _, taken := t.out.Owner(final); !taken && t.tree.ChangedSinceStart(t.out.Path(final)) { // the commit reports a taken one
			return nil, &project.KeptError{Path: t.out.Path(final), Reason: project.ChangedReason}
		}
		if err := t.receiver.CheckClosed(t.out.Path(final)); err != nil {
			return nil, err
		}
		if links[name] = f.Link != ""; f.Link != "" && !path.IsAbs(f.Link) && !filepath.IsLocal(path.Join(path.Dir(name), f.Link)) {
			f.Link = t.tree.LinkTo(path.Join(path.Dir(f.Path), f.Link), filepath.Dir(staged))
		}
		if _, err := os.Lstat(staged); err == nil && f.Staged != "" {
			return nil, &project.KeptError{Path: t.out.Path(final), Reason: project.TakenReason}
		}
		if err := f.Place(staged); err != nil {
			return nil, err
		}
		names = append(names, t.out.Path(final))
	}
	return names, nil
}
