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
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// These are files of the private state.
const (
	markerFile      = "record"
	spoolFile       = "record-spool"
	otherRecordsDir = "other-records"
)

// marker says how the private state relates to the record.
type marker struct {
	// IDs has the digests of the records that are no news. While one is being saved, that is also the one that it replaces.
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
	return durable.Replace(path, data)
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
	if _, err := os.Readlink(dir.dir); err == nil { // a clone could have it lead anywhere
		return nil, sheaf.Conflict.Errorf("%q is a link", dir.dir).WithHint("replace it by a directory, or remove it")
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

// Fetch extracts the record to a directory and calls check, unless the state is intact and has last loaded or saved this very record.
func (r *Record) Fetch(ctx context.Context, dir string, isIntact bool, check func() error) (isFetched bool, err error) {
	spool := filepath.Join(dir, spoolFile)
	if known := readMarker(r.opts.State).IDs; isIntact && known != nil {
		if err = r.download(ctx, os.DevNull); err == nil && slices.Contains(known, r.id) {
			return false, nil
		}
	}
	if err == nil {
		err = r.download(ctx, spool)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = r.unpack(spool, dir)
	}
	if err == nil {
		err = check()
	}
	if err != nil {
		return false, r.readError(err)
	}
	r.isFetched = true
	return true, marker{IDs: []string{r.id}}.write(dir)
}

// download copies the record to a file, and notes its ID. It cuts one off at the limit, so that it is invalid.
func (r *Record) download(ctx context.Context, path string) error {
	return r.store.read(ctx, func(body io.Reader) error {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return err
		}
		sum := xxh3.New()
		_, err = io.Copy(io.MultiWriter(f, sum), io.LimitReader(body, maxRecordBytes))
		r.id = formatID(sum)
		return errors.Join(err, f.Close())
	})
}

func formatID(sum *xxh3.Hasher) string { return fmt.Sprintf("%x", sum.Sum128().Bytes()) }

func (r *Record) unpack(spool, dir string) error {
	f, err := os.Open(spool)
	if err != nil {
		return err
	}
	return errors.Join(extract(f, dir, r.opts.IsKnown), f.Close(), os.Remove(spool))
}

func (r *Record) readError(cause error) error {
	if e, ok := errors.AsType[*sheaf.Error](cause); ok && !errors.Is(cause, level.ErrNewer) { // it has its remedy
		return fmt.Errorf("cannot use the state file %q: %w", r.store.label(), e)
	}
	hint := "remove it to continue with what this machine knows, or copy it again"
	if errors.Is(cause, level.ErrNewer) {
		hint = "use that release"
	}
	return sheaf.Conflict.Errorf("cannot read the state file %q", r.store.label()).WithCause(cause).WithHint(hint)
}

func (r *Record) saveError(cause error) error {
	return sheaf.Conflict.Errorf("cannot save the state file %q", r.store.label()).WithCause(cause).
		WithHint("correct that, and run the command again on this machine, which keeps its finished work")
}

// HasRun reports whether the record has all results up to a run, given its start.
func (r *Record) HasRun(started int64) bool {
	return r.isFetched || r.id != "" && readMarker(r.opts.State).Run == started
}

// Save replaces the record.
func (r *Record) Save(ctx context.Context, export Exporter) error {
	sum := xxh3.New()
	err := r.store.replace(ctx, func(w io.Writer) error {
		if err := encode(io.MultiWriter(w, sum), export); err != nil {
			return err
		}
		return marker{IDs: append(readMarker(r.opts.State).IDs, formatID(sum))}.write(r.opts.State) // a kill must not make it news
	})
	if err == nil {
		r.id = formatID(sum)
		err = marker{IDs: []string{r.id}}.write(r.opts.State)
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

// Journals extracts each readable record of a directory of outputs in turn, and yields its directory. That is below the private state.
func Journals(out, state string, isKnown func(name string) bool) iter.Seq[string] {
	return func(yield func(string) bool) {
		records := strings.TrimSuffix(out, "/") + "/" + workdir.StateDir
		entries, _ := os.ReadDir(records) // most have none
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), ".") {
				continue
			}
			dir := filepath.Join(state, otherRecordsDir, e.Name())
			err := (&dirStore{dir: records, name: e.Name()}).read(context.Background(), func(r io.Reader) error {
				return cmp.Or(os.MkdirAll(dir, 0o700), extract(r, dir, isKnown))
			})
			more := err != nil || yield(dir) // its own command reports an error
			if _ = os.RemoveAll(filepath.Dir(dir)); !more {
				return
			}
		}
	}
}
