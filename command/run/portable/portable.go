// Package portable keeps a copy of a command's state with its outputs, as one file: the record. The private state stays the working copy.
package portable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/workdir"
	"github.com/sheaf-run/agent/sheaf"
)

// These are files of the private state.
const (
	markerFile = "record"
	spoolFile  = "record-spool"
)

// marker says how the private state relates to the record.
type marker struct {
	// IDs has the versions of the record that are no news. While one is being saved, that is also the one that it replaces.
	IDs []string `json:"ids"`
	// Run is the start of the last run after which the record had all results, or 0.
	Run int64 `json:"run"`
}

func readMarker(dir string) (m marker) {
	if data, err := os.ReadFile(filepath.Join(dir, markerFile)); err == nil {
		_ = json.Unmarshal(data, &m) // it is replaced as a whole
	}
	return m
}

func (m marker) write(dir string) error {
	data, _ := json.Marshal(m) // strings and a number
	path := filepath.Join(dir, markerFile)
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Exporter passes the files of a state to add.
type Exporter func(add func(journal.File) error) error

// Options locate a record.
type Options struct {
	Name     string         // identifies the command among those with this -o
	State    string         // the directory of the private state
	Dir      string         // -o, or ""
	Bucket   *bucket.Prefix // nil unless -o is one
	ReadOnly bool
	// IsKnown reports whether a state may have a file with a name.
	IsKnown func(name string) bool
}

// Record is that of one command. In a directory, it is locked until Close. Its methods must not be called concurrently.
type Record struct {
	opts      Options
	store     store
	id        string // of the version that was last loaded or saved, or "" if there is none
	isFetched bool
}

// Open returns a record, which need not exist.
func Open(opts Options) (*Record, error) {
	r := &Record{opts: opts}
	if opts.Bucket != nil {
		r.store = &bucketStore{prefix: opts.Bucket, name: workdir.StateDir + "/" + opts.Name, spool: filepath.Join(opts.State, spoolFile)}
		return r, nil
	}
	dir := &dirStore{dir: workdir.StateDir, name: opts.Name}
	if opts.Dir != "" {
		dir.dir = strings.TrimSuffix(opts.Dir, "/") + "/" + dir.dir // link/.. is not the directory that contains the link
	}
	if r.store = dir; opts.ReadOnly {
		return r, nil
	}
	if err := dir.open(); err != nil {
		dir.close()
		if sheaf.ClassOf(err) == sheaf.Conflict {
			return nil, err
		}
		return nil, r.saveError(err)
	}
	return r, nil
}

// Fetch extracts the record to a directory and calls check, unless it is the version that was last loaded or saved here.
func (r *Record) Fetch(ctx context.Context, dir string, check func() error) (isFetched bool, err error) {
	known, spool := readMarker(r.opts.State).IDs, filepath.Join(dir, spoolFile)
	if _, err := os.Stat(filepath.Join(r.opts.State, journal.FileName)); err != nil {
		known = nil
	}
	var invalid error // an error of the service is worth another attempt, and this is not
	err = r.store.read(ctx, func(body io.Reader) (err error) {
		if r.id, err = readID(body); errors.Is(err, errInvalid) || errors.Is(err, level.ErrNewer) {
			invalid = err
			return nil
		}
		if r.isFetched = err == nil && !slices.Contains(known, r.id); r.isFetched {
			err = download(body, spool)
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) && !r.isFetched {
		return false, nil
	}
	if err = cmp.Or(err, invalid); err == nil && r.isFetched {
		if err = r.unpack(spool, dir); err == nil {
			err = check()
		}
	}
	if err != nil {
		return false, r.readError(err)
	}
	if !r.isFetched {
		return false, nil
	}
	return true, marker{IDs: []string{r.id}}.write(dir)
}

// download cuts a record off at its limit, so that it is invalid.
func download(body io.Reader, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, io.LimitReader(body, maxRecordBytes))
	return errors.Join(err, f.Close())
}

func (r *Record) unpack(spool, dir string) error {
	f, err := os.Open(spool)
	if err != nil {
		return err
	}
	return errors.Join(extract(f, dir, r.opts.IsKnown), f.Close(), os.Remove(spool))
}

func (r *Record) readError(cause error) error {
	if e, ok := errors.AsType[*sheaf.Error](cause); ok && !errors.Is(cause, level.ErrNewer) { // that of a bucket has its remedy
		return fmt.Errorf("cannot read the record %q: %w", r.store.label(), e)
	}
	hint := "restore it, or remove it to continue with what this machine knows"
	if errors.Is(cause, level.ErrNewer) {
		hint = "use that release"
	}
	return sheaf.Conflict.Errorf("cannot read the record %q", r.store.label()).WithCause(cause).WithHint(hint)
}

func (r *Record) saveError(cause error) error {
	return sheaf.Conflict.Errorf("cannot save the record %q", r.store.label()).WithCause(cause).
		WithHint("correct that, and run the command again on this machine, which keeps its finished work")
}

// HasRun reports whether the record has all results up to a run, given its start.
func (r *Record) HasRun(started int64) bool {
	return r.isFetched || r.id != "" && readMarker(r.opts.State).Run == started
}

// Save replaces the record.
func (r *Record) Save(ctx context.Context, export Exporter) error {
	id := newID()
	err := marker{IDs: append(readMarker(r.opts.State).IDs, id)}.write(r.opts.State) // a kill must not make it look like news
	if err == nil {
		err = r.store.replace(ctx, func(w io.Writer) error { return encode(w, id, export) })
	}
	if err == nil {
		r.id = id
		err = marker{IDs: []string{id}}.write(r.opts.State)
	}
	if err != nil {
		return r.saveError(err)
	}
	return nil
}

// NoteRun notes that the record has all results up to a run.
func (r *Record) NoteRun(started int64) {
	_ = marker{IDs: []string{r.id}, Run: started}.write(r.opts.State) // otherwise the next run saves it again
}

// Close unlocks the record.
func (r *Record) Close() { r.store.close() }
