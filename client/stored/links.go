package stored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Links keeps track of the stored files that a local run has hard-linked into a directory of the user. The keys that it records only decide
// whether an output may be reused. No reader relies on them; see package intact.
type Links struct {
	Store *store.Store

	mu      sync.Mutex
	pending []link // noted since the last Record
}

type link struct {
	run  *store.Run
	file store.LinkedFile
}

func (l link) key() store.Key { return store.Key{Partition: l.file.Partition, Attempt: l.file.Attempt} }

func (l link) open() (*intact.File, error) {
	f, _, err := l.run.OpenWithSize(l.key(), l.file.Output, string(l.file.Path))
	return &intact.File{File: f, Size: l.file.Size, SHA256: l.file.SHA256}, err
}

// Note must precede a link to the file that a part comes from. Until Record, the file counts as changed.
func (s *Links) Note(run sheaf.RunID, f sheaf.File, p sheaf.Part) error {
	r, err := s.Store.Run(run)
	if err != nil {
		return err
	}
	l := link{r, store.LinkedFile{Partition: p.Partition, Attempt: p.Attempt, Output: f.Output, Path: []byte(cmp.Or(p.Path, f.Path)),
		Size: p.Size, SHA256: p.SHA256}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = append(s.pending, l)
	return r.NoteLinked(l.file)
}

// Record records the keys of the noted files once they have their final names, because each rename moves a key. It leaves out those that
// were written to after a time, and all unless they are in place. After an error, the next Check reads the file.
func (s *Links) Record(arePlaced bool, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pending := s.pending
	if s.pending = nil; !arePlaced {
		return
	}
	for _, l := range pending {
		f, err := l.open()
		if err != nil {
			continue
		}
		l.file.Key = intact.Settle(f.File)
		if info, err := f.Stat(); err == nil && info.Size() == f.Size && !info.ModTime().After(since) {
			_ = l.run.NoteLinked(l.file)
		}
		_ = f.Close() // only read
	}
}

// Servers decide about the reuse of outputs.
type Servers struct {
	// MayReuse is false for an output that is lost, or whose run is being deleted.
	MayReuse func(run sheaf.RunID, partition int, attempt uint32) bool
	// RecordMissing returns when MayReuse is false for some outputs.
	RecordMissing func(*wire.Lacking) error
}

// Check finds the linked files that no longer have their content. It has their outputs count as lost, deletes them from the store, and
// returns the names of the files. Only a file whose key has moved is read.
func (s *Links) Check(ctx context.Context, servers Servers) (edited []string, err error) {
	runs, err := s.Store.Runs()
	if err != nil {
		return nil, err
	}
	for _, id := range runs {
		names, err := s.checkRun(ctx, id, servers)
		if err != nil {
			return nil, fmt.Errorf("check the outputs that run %s shares with its result: %w", id, err)
		}
		edited = append(edited, names...)
	}
	return edited, nil
}

func (s *Links) checkRun(ctx context.Context, id sheaf.RunID, servers Servers) (edited []string, _ error) {
	r, err := s.Store.Run(id)
	if err != nil {
		return nil, err
	}
	files, _ := r.Linked() // without its note, the next reader of a file finds an edit
	files = slices.DeleteFunc(files, func(f store.LinkedFile) bool { return !servers.MayReuse(id, f.Partition, f.Attempt) })
	states := make([]linkState, len(files))
	var g errgroup.Group
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range files {
		g.Go(func() error {
			states[i], files[i].Key = link{r, files[i]}.check(ctx)
			return ctx.Err()
		})
	}
	if err := g.Wait(); err != nil || !slices.ContainsFunc(states, func(s linkState) bool { return s != linkUnchanged }) {
		return nil, err
	}
	lost := map[store.Key]bool{}
	report := &wire.Lacking{Outputs: &wire.Executions{Run: string(id)}, Reason: "a file of its output was edited"}
	for i, f := range files {
		if k := (link{r, f}).key(); states[i] == linkEdited {
			if edited = append(edited, f.Output+"/"+string(f.Path)); !lost[k] {
				report.Outputs.Add(k.Partition, k.Attempt)
			}
			lost[k] = true
		}
	}
	if len(lost) > 0 {
		if err := servers.RecordMissing(report); err != nil {
			return nil, err
		}
	}
	for k := range lost {
		_ = r.DeleteOutput(k) // otherwise it goes with its run
	}
	_ = r.SetLinked(files) // otherwise the next command reads them again
	return edited, nil
}

type linkState uint8

const (
	linkUnchanged linkState = iota
	linkTouched             // its key has moved, but it is not known to differ
	linkEdited              // or unreadable
)

// check compares a file with its note, and returns its key too.
func (l link) check(ctx context.Context) (linkState, uint64) {
	f, err := l.open()
	if err != nil {
		return stateAfter(err), 0
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil {
		if key, _ := fileversion.Key(f.Name(), info); key == l.file.Key {
			return linkUnchanged, key
		}
	}
	if err := f.Verify(ctx); err != nil {
		return stateAfter(err), 0
	}
	return linkTouched, f.Key()
}

// stateAfter returns the state of a file that could not be verified. An error that may pass, such as a lack of descriptors, proves nothing.
func stateAfter(err error) linkState {
	if errors.Is(err, intact.ErrCorrupt) || errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) || isDiskError(err) {
		return linkEdited
	}
	return linkTouched
}
