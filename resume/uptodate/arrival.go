package uptodate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// A state arrives when it was loaded from a record, or when its directory has been renamed. It is translated for this place in a draft
// directory. A dry run reads it there. Any other renames the draft to arrivedDir, which commits it, and then moves its files into place.
const (
	draftPrefix  = "draft-"
	arrivedDir   = "arrived"
	contentsFile = "contents"
)

// IsPortableFile reports whether Export may pass a file with a name.
func IsPortableFile(name string) bool {
	return name == journal.FileName || name == contentsFile || name == generatedFile || name == editedFile || journal.IsStdoutName(name)
}

// place returns that of this run.
func (e *Earlier) place() journal.Place {
	p := journal.Place{Place: deps.Place{Dir: e.paths.Scope.Dir, Home: e.paths.Scope.Home}}
	p.Spelled.Dir = e.paths.Cwd
	p.Spelled.Home, _ = os.UserHomeDir() // without one, nothing mentions it
	if e.opts.Bucket == nil && e.paths.Out != "" {
		p.Out, p.RealOut = e.paths.Out, e.paths.ResolveDir(e.paths.Out)
	}
	return p
}

// formerPlace returns that of the history.
func (e *Earlier) formerPlace() journal.Place {
	former := e.history.Place
	if former.Dir == "" { // only its origin leads to the state of an earlier release
		former = e.place()
		former.Dir, former.Spelled.Dir = cmp.Or(e.opts.Origin, former.Dir), ""
	}
	return former
}

// arrive loads the record, translates a history of another place, and opens the contents.
func (e *Earlier) arrive() (err error) {
	if e.contents, err = deps.ReadContents(filepath.Join(e.dir, contentsFile)); err != nil {
		return err
	}
	e.contents.Comparison = deps.Comparison{ByTime: e.opts.ByTime, IsPortable: e.history.IsPortable || e.opts.Fetch != nil,
		Context: e.opts.Context, Meter: e.newMeter()}
	former, here := e.formerPlace(), e.place()
	hasMoved := e.history.Exists() && (former.Dir != here.Dir || e.history.IsPortable && !former.IsSame(here))
	if hasMoved || e.opts.Fetch != nil {
		if err := e.arriveInDraft(hasMoved); err != nil {
			return err
		}
	}
	e.contents.Accept = e.opts.Accept
	stamp.UseContents(e.contents)
	if e.opts.DryRun {
		return nil
	}
	return e.contents.Open(filepath.Join(e.dir, contentsFile))
}

func (e *Earlier) newMeter() *fileversion.Meter {
	return &fileversion.Meter{OnProgress: e.opts.OnWeakRead, OnSlow: func(cause string) {
		e.opts.Warn(cause + "\nto compare only sizes and times, " + phrase.RemedyByTime)
	}}
}

func (e *Earlier) arriveInDraft(hasMoved bool) (err error) {
	if e.draft, err = os.MkdirTemp(e.dir, draftPrefix); err != nil {
		return err
	}
	isFetched := false
	if e.opts.Fetch != nil {
		isIntact := e.history.Exists() && !e.isCorrupt && (!e.history.IsPortable || !e.contents.IsEmpty())
		if isFetched, err = e.opts.Fetch(e.opts.Context, e.draft, isIntact, e.importRecord); err != nil {
			return err
		}
	}
	if !isFetched && !hasMoved {
		return os.Remove(e.draft)
	}
	if !isFetched {
		if err := linkFiles(e.dir, e.draft); err != nil {
			return err
		}
	}
	if err := e.relocate(isFetched); err != nil {
		return fmt.Errorf("translate the finished work for this directory: %w", err)
	}
	if e.opts.DryRun {
		e.dir = e.draft
	} else if err := cmp.Or(os.Rename(e.draft, filepath.Join(e.dir, arrivedDir)), finishArrival(e.dir)); err != nil {
		return err
	}
	return e.history.Load(e.dir)
}

// importRecord checks the history and the contents in the draft, and takes them for those of the state.
func (e *Earlier) importRecord() error {
	own := e.history
	defer own.Close()
	e.history = journal.History{}
	err := e.history.Load(e.draft)
	if h := &e.history; err == nil && (!h.IsPortable || !h.KnowsOriginals || h.Place.Dir == "" || h.Generation < 0) {
		err = errors.New("its header is invalid")
	}
	pins := map[uint64]bool{}
	e.history.VisitAll(nil, func(_ int, s *journal.TaskRecord) {
		err = cmp.Or(err, s.Check())
		for i := 0; !s.Void && s.ModifiedItems() && i < len(s.Members); i++ {
			pins[pinKey(&s.Members[i])] = true
		}
	})
	if err != nil {
		return err
	}
	stamp.UseContents(e.contents)
	if item := findLostPin(&own, pins); item != "" {
		return sheaf.Conflict.Errorf("it lacks the task that has changed %q here, which would run again", strings.ReplaceAll(item,
			"\x00", " ")).
			WithHintf("remove the state file to continue with what this machine knows, or forget that with: agent state remove %s",
				filepath.Base(e.dir))
	}
	data, err := os.ReadFile(filepath.Join(e.draft, contentsFile))
	if err != nil {
		return err
	}
	imported, err := deps.ImportContents(data, e.contents)
	if err == nil {
		e.contents = imported
	}
	return err
}

// linkFiles gives a draft the files of a state. They are only read there, or replaced.
func linkFiles(dir, draft string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		from, to := filepath.Join(dir, e.Name()), filepath.Join(draft, e.Name())
		if e.Name() != journal.FileName && IsPortableFile(e.Name()) && os.Link(from, to) != nil {
			err = errors.Join(err, copyFile(from, to))
		}
	}
	return err
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// finishArrival moves the files of a committed draft into place, and removes the other drafts.
func finishArrival(dir string) error {
	arrived := filepath.Join(dir, arrivedDir)
	files, _ := os.ReadDir(arrived) // mostly there is none
	for _, f := range files {
		if err := os.Rename(filepath.Join(arrived, f.Name()), filepath.Join(dir, f.Name())); err != nil {
			return err
		}
	}
	entries, _ := os.ReadDir(dir) // Load reports it
	for _, e := range entries {
		if e.Name() == arrivedDir || strings.HasPrefix(e.Name(), draftPrefix) {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// Contents returns those of the command.
func (e *Earlier) Contents() *deps.Contents { return e.contents }

// Release follows the Close of the Earlier and of its Recorder.
func (e *Earlier) Release() {
	if e.draft != "" {
		_ = os.RemoveAll(e.draft) // otherwise the next run does
	}
	if e.contents != nil {
		_ = e.contents.Close() // the next run reads the files whose digests are lost
		stamp.UseContents(nil)
	}
}

// Export passes the files of the state to add. It may be called concurrently with all other methods.
func (r *Recorder) Export(add func(journal.File) error) error {
	if err := journal.Export(r.run.dir, add); err != nil { // first, because the others are written before their successes
		return err
	}
	addBytes := func(name string, data []byte) error {
		return add(journal.File{Name: name, Size: int64(len(data)), Content: bytes.NewReader(data)})
	}
	for _, name := range []string{generatedFile, editedFile} {
		data, err := os.ReadFile(filepath.Join(r.run.dir, name))
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = addBytes(name, data)
		}
		if err != nil {
			return err
		}
	}
	return addBytes(contentsFile, r.contents.Export(r.keepsMissing || r.run.plan.SharesOut))
}
