package resume

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/portable"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/resume/uptodate"
)

// saveInterval is how much finished work the record of a killed run may lack.
const saveInterval = time.Minute

func isPortableFile(name string) bool { return name == conditionsFile || uptodate.IsPortableFile(name) }

// openRecord locks the record of -portable. key is that of stateKey.
func (e *Earlier) openRecord(key []string) (err error) {
	key = slices.Delete(slices.Clone(key), outKeyIndex, outKeyIndex+1)
	out := e.req.Output
	e.record, err = portable.Open(portable.Options{Name: statedir.Hash("", key), State: e.Dir.Path, Dir: out.Dir, Bucket: out.Bucket,
		ReadOnly: out.DryRun, IsKnown: isPortableFile})
	if err != nil || out.DryRun {
		return err
	}
	return e.Guard.OnlyCopies.Share()
}

// checkSharedOut reports whether other checkouts, with their own copies of the items, may write to the -o of a command.
func (e *Earlier) checkSharedOut(w *workload.Work) (isShared bool, err error) {
	out := e.req.Output
	if !e.Journal.Contents().IsPortable || w.List.Kind != items.Files || out.Dir == "" {
		return false, nil
	}
	paths := runpath.New(nil, "", "/")
	if out.Bucket == nil && filepath.IsLocal(paths.ResolveDir(out.Dir)) {
		return false, nil
	}
	for item := 0; item < w.List.Len() && !isShared; item++ {
		isShared = slices.ContainsFunc(w.List.Files(item), func(path string) bool { return !filepath.IsAbs(paths.Clean(path)) })
	}
	if isShared && e.req.Resume.Prune {
		return false, exit.Usagef("-prune cannot tell a deleted item from one that only another checkout has, because -o is outside " +
			"the working directory\nomit -prune, or name an -o below the working directory")
	}
	return isShared, nil
}

// export is a portable.Exporter.
func (s State) export(add func(journal.File) error) error {
	if err := s.Recorder.Export(add); err != nil {
		return err
	}
	c := readConditions(s.Dir.Path)
	c.Inherited, c.Globs = c.Inherited.Shared(), s.globs
	data, _ := json.Marshal(c) // strings and bytes
	return add(journal.File{Name: conditionsFile, Size: int64(len(data)), Content: bytes.NewReader(data)})
}

// startSaving saves the record now and then while tasks finish, until stop is called.
func (e *Earlier) startSaving(ctx context.Context, s State) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	journalSize := func() int64 {
		info, err := os.Stat(s.Path(journal.FileName))
		if err != nil {
			return 0
		}
		return info.Size()
	}
	go func(saved int64) {
		defer close(stopped)
		for wait.Sleep(ctx, saveInterval) == nil {
			size := journalSize()
			if size == saved && !e.Journal.Contents().HasChanged() {
				continue
			}
			if err := e.record.Save(ctx, s.export); err != nil && ctx.Err() == nil { // Finish tries again, and fails the command
				e.ui.Warn(phrase.WithHint(err))
				return
			}
			saved = size
		}
	}(journalSize())
	return func() {
		cancel()
		<-stopped
	}
}

// Finish ends the journal, and saves the record of -portable if that lacks anything. No task may be running any more.
func (e *Earlier) Finish(ctx context.Context) error {
	s := e.state
	if e.stopSaving == nil {
		return nil
	}
	e.endJournal()
	if left := s.Recorder.Unread(); left > 0 {
		e.ui.Warnf("the state file lacks the digests of %s, so a copy would repeat their tasks\n"+
			"run the command again before you copy it",
			phrase.Count(left, "file"))
	}
	if !e.hasRecordedAll || !s.Progress.IsUnchanged() || e.Journal.Contents().HasChanged() {
		if err := e.record.Save(context.WithoutCancel(ctx), s.export); err != nil {
			return err
		}
	}
	e.record.NoteRun(s.Progress.Started())
	return nil
}
