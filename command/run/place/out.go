package place

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/place/outbucket"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/netfs"
)

// ErrSameOut begins the error about a path in the {out} of two tasks.
var ErrSameOut = errors.New("two tasks write")

// Out is the destination of a run's {out}. Each task writes to a hidden directory of -o, from which Commit moves its files into place.
type Out struct {
	// Dir is nil without -o.
	Dir *outdir.Dir
	// Uploads is nil unless -o is a bucket. Then Upload must follow each Commit.
	Uploads *outbucket.Queue
	// OnTable, if set, gets the path of the table of results once that is written.
	OnTable func(path string)

	ui     *output.UI
	work   *workload.Work
	bucket *outbucket.Bucket
	sealed outdir.Sealed // by the last Commit

	seenTable fs.FileInfo // by ReadTable

	committed, empty atomic.Int64 // tasks; the second counts those that left no file in {out}
}

// NewOut returns the destination for planned work. dir is that of OpenDir, and bucket that of OpenBucket.
func NewOut(ui *output.UI, w *workload.Work, dir *outdir.Dir, bucket *outbucket.Bucket) (*Out, error) {
	o := &Out{Dir: dir, ui: ui, work: w, bucket: bucket}
	if bucket != nil && w.Command.UsesOut() {
		o.Uploads = bucket.NewQueue(dir.Path(""))
	}
	if w.Plan == nil || !w.Command.UsesOut() || w.Once() || w.List.Kind == items.Pieces {
		return o, nil
	}
	if (w.List.Kind == items.Files || w.List.Kind == items.Objects) && !w.List.Batched() {
		dir.Items = func(partition int) (paths []string) {
			for member := range w.Plan.Members(partition) {
				paths = append(paths, w.List.Values(member)[0])
			}
			return paths
		}
	}
	partitions := w.Plan.Len()
	if w.List.Kind == items.Objects { // tasks have only copies of them
		partitions = 0
	}
	if err := dir.RecordItems(partitions, newItemFiles(ui, w).find); err != nil { // a task may move its item to {out}
		return nil, fmt.Errorf("write to -o %q: %w", w.Request.Output.Dir, err)
	}
	return o, nil
}

// Has reports whether the bucket of -o is known to have an object.
func (o *Out) Has(name string) bool { return o.bucket.Version(name) != 0 }

// Staging returns the directory of a partition's {out}, as its command gets it.
func (o *Out) Staging(partition int) string { return o.Dir.Staging(partition) }

// ForCommand returns an absolute path in the hidden directory as the command needs it.
func (o *Out) ForCommand(hidden string) string {
	if !o.work.Command.NeedsRelativeOut() || o.work.Request.Worker {
		return hidden
	}
	root := filepath.Dir(o.Dir.Hidden(""))
	return o.Dir.Path(hidden[len(root)+1:])
}

// URLLink returns the link below which the {out} of a partition of URLs is. The task can refer only to the name of its file, so each
// attempt points the link to the file's directory within the staging directory.
func (o *Out) URLLink(partition string) string { return o.Dir.Hidden("link" + partition) }

// Prepare gives an attempt an empty directory for its {out}.
func (o *Out) Prepare(partition int) error {
	w := o.work
	if w.Plan != nil {
		return o.Dir.Prepare(partition, w.Command.OutDirs(w.Plan, partition)...)
	}
	inputs, err := w.URLs.Find(partition)
	if err != nil {
		return err
	}
	_, relative := w.List.Locate(inputs.Atoms[0].Path)
	dirs := w.Command.StagedOutDirs(relative, partition)
	if err := o.Dir.Prepare(partition, dirs...); err != nil {
		return err
	}
	err = os.Symlink(path.Join(o.Dir.AbsStaging(partition), dirs[0]), o.URLLink(strconv.Itoa(partition)))
	if os.IsExist(err) { // from an earlier attempt
		return nil
	}
	return err
}

// PrepareReceipt is Prepare for a partition that ran elsewhere. It returns where the directory of its {out} belongs.
func (o *Out) PrepareReceipt(partition int) (string, error) {
	if err := o.Prepare(partition); err != nil {
		return "", err
	}
	if o.work.Plan != nil {
		return o.Dir.AbsStaging(partition), nil
	}
	return filepath.EvalSymlinks(o.URLLink(strconv.Itoa(partition)))
}

// Commit moves the {out} of a successful partition into place, and returns the names of its files below -o. Its node has sent
// some of them to the bucket.
func (o *Out) Commit(partition int, sent ...outdir.File) ([]string, error) {
	w := o.work
	if !w.Command.UsesOut() {
		return nil, nil
	}
	files, err := o.commit(partition, sent)
	if err != nil {
		return files, o.explainConflict(err)
	}
	o.committed.Add(1)
	if len(files) == 0 {
		o.empty.Add(1)
	}
	return files, nil
}

func (o *Out) commit(partition int, sent []outdir.File) (files []string, err error) {
	if o.bucket != nil {
		o.sealed, err = o.Dir.Seal(partition, sent...)
		if w := o.work; w.Plan != nil && !w.List.Batched() && (w.List.Kind == items.Files || w.List.Kind == items.Objects) {
			item := w.List.Values(w.FirstMember(partition))[0]
			if abs, err := filepath.Abs(item); err == nil && w.List.Kind == items.Files { // other directories have files of that name too
				item = abs
			}
			o.sealed.Item = strconv.FormatUint(xxh3.HashString(item), 16)
		}
		return o.sealed.Names(), err
	}
	name := ""
	if o.work.Plan != nil {
		name = o.work.Plan.Out(partition)
	}
	return o.Dir.Commit(partition, name)
}

// Unsent returns the paths of the files of the last Commit, if they have to be uploaded.
func (o *Out) Unsent() (paths []string) {
	for _, f := range o.sealed.Files {
		paths = append(paths, filepath.Join(o.sealed.Root, filepath.FromSlash(f.Name)))
	}
	return paths
}

// Upload uploads the files of the last Commit in the background, and calls done with the outcome.
func (o *Out) Upload(done func(uploaded []string, err error)) { o.Uploads.Add(o.sealed, done) }

// CheckInPlace returns an error if the directory of -o was moved or removed during the run.
func (o *Out) CheckInPlace() error {
	if o.Dir == nil {
		return nil
	}
	if err := o.Dir.CheckInPlace(); err != nil {
		return exit.Errorf(exit.RunFailed, "-o %v\n-resume writes the outputs that it lacks", err)
	}
	return nil
}

// ReadTable returns the table of results that -o has, or nil.
func (o *Out) ReadTable() ([]byte, error) {
	if o.bucket != nil {
		return o.bucket.Read(TableName)
	}
	o.seenTable, _ = netfs.Lstat(o.Dir.Path(TableName)) // nil if it is absent
	content, _ := os.ReadFile(o.Dir.Path(TableName))    // one that cannot be read is moved aside
	return content, nil
}

// WriteTable replaces the table of results that ReadTable has read. keep is "" if that may be destroyed.
func (o *Out) WriteTable(content []byte, keep deliver.Reason) error {
	if o.bucket != nil {
		return o.bucket.Write(TableName, content)
	}
	err := o.Dir.WriteFile(deliver.Change{Name: TableName, Seen: o.seenTable, Keep: keep}, content)
	if o.OnTable != nil {
		o.OnTable(o.Dir.Path(TableName))
	}
	return err
}

// Discard removes the {out} of a partition that has failed.
func (o *Out) Discard(partition int) {
	if o.work.Command.UsesOut() {
		o.Dir.Discard(partition)
	}
}

// explainConflict says whose file an output would replace. It returns other errors as they are.
func (o *Out) explainConflict(err error) error {
	conflict, ok := errors.AsType[*outdir.ConflictError](err)
	if !ok {
		return err
	}
	if o.bucket != nil {
		conflict.Path = o.bucket.URL(conflict.Path)
	}
	switch conflict.Owner {
	case outdir.Item:
		return fmt.Errorf("output %q would replace an item", conflict.Path)
	case outdir.Table:
		return fmt.Errorf("output %q would replace the table of results", conflict.Path)
	case outdir.Earlier:
		return fmt.Errorf("%w %q: the other one ran earlier", ErrSameOut, conflict.Path)
	}
	return fmt.Errorf("%w %q: the other one is that of %q", ErrSameOut, conflict.Path, o.work.Label(conflict.Owner))
}
