package copies

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// sweepTimeout bounds the removal of leftover uploads at the end of a command. The next one continues it.
	sweepTimeout = time.Minute
	// recordKind begins the name of a directory that stands for a run with -direct. Its command locks it.
	recordKind = "direct-"
)

// directUploads is the command's side of -direct.
type directUploads struct {
	probe  string // the ID of the upload
	out    *place.Out
	bucket *bucket.Prefix
	dir    string // see [delivery.Delivery]
	run    directRun
	record *runRecord // nil if it could not be written
}

// directRun is what a later command needs to remove the uploads of a run.
type directRun struct {
	ID         sheaf.RunID
	URL        string
	IsStanding bool // the run may outlast its command
}

// offerBucket returns what lets the nodes of a run send the files of {out} to the bucket of -o. close must follow its success.
func offerBucket(ctx context.Context, in execution.Inputs, id sheaf.RunID, dir string) (*directUploads, delivery.Delivery, error) {
	req := in.Work.Request
	if in.Work.Plan == nil {
		return nil, delivery.Delivery{}, errors.New("only the nodes find these items, so the names of their outputs are not known")
	}
	to := req.Output.Bucket
	url := to.Location().URL()
	d := &directUploads{out: in.Out, bucket: to, dir: dir, run: directRun{ID: id, URL: url, IsStanding: req.On.Standing}}
	d.record = newRunRecord(d.run)
	probe, err := to.BeginProbe(ctx, bucket.ProbeName(id))
	if err != nil {
		d.record.close(true)
		return nil, delivery.Delivery{}, err
	}
	d.probe = probe
	return d, delivery.Delivery{URL: url, Dir: dir, Probe: probe, Encryption: to.Encryption()}, nil
}

// describe returns a file that the node of a record has sent.
func (d *directUploads) describe(r api.Record, f sheaf.File) (outdir.File, error) {
	if d == nil || !strings.HasPrefix(f.Path, d.dir) || path.Clean(f.Path) != f.Path {
		return outdir.File{}, fmt.Errorf("its node has not returned %q", f.Path)
	}
	name, execution := strings.TrimPrefix(f.Path, d.dir), sheaf.NewExecutionID(d.run.ID, r.Partition, r.Attempt)
	complete := func(ctx context.Context) (string, error) {
		return d.bucket.Complete(ctx, name, d.run.ID, execution, f.Object)
	}
	return outdir.File{Name: name, Size: f.Size, Complete: complete}, nil
}

// close removes the uploads that this run has left, and those of killed commands. The command has placed so many partitions. d may be nil.
func (d *directUploads) close(client *api.Client, placed int) error {
	if d == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), sweepTimeout)
	defer cancel()
	s, _, err := client.Summary(ctx, string(d.run.ID), api.Read{})
	isSettled := err == nil && s.Status.Terminal() && s.Partitions.Succeeded == placed
	hasOthers, err := d.sweep(ctx, d.run, isSettled)
	d.bucket.Abort(ctx, bucket.ProbeName(d.run.ID), d.probe) // the sweep may not be able to list it
	// After an interruption, a node may begin an upload before it learns of it.
	d.record.close(err == nil && !hasOthers && s.Status != sheaf.RunCancelled && s.Status.Terminal())
	for record, run := range abandonedRecords(d.run) {
		hasOthers, sweepErr := d.sweep(ctx, run, false)
		record.close(sweepErr == nil && !hasOthers)
		err = cmp.Or(err, sweepErr)
	}
	return err
}

// sweep aborts the uploads of a run. Unless it is settled, one that outlasts its command keeps those that may be an item's only output.
func (d *directUploads) sweep(ctx context.Context, run directRun, isSettled bool) (hasOthers bool, err error) {
	return d.bucket.SweepUploads(ctx, run.ID, func(name string) bool { return isSettled || !run.IsStanding || d.out.Has(name) })
}

// runRecord is the locked file of a run.
type runRecord struct {
	file          *os.File
	stopKeepAlive func()
}

func recordsDir() string {
	cache, _ := os.UserCacheDir() // without one, nothing is recorded
	if cache == "" {
		return ""
	}
	return filepath.Join(cache, "sheaf", "uploads")
}

// newRunRecord returns nil if it fails. Then only the bucket's lifecycle rule, or the deletion of the run, cleans up after a kill.
func newRunRecord(run directRun) *runRecord {
	if os.MkdirAll(recordsDir(), 0o700) != nil {
		return nil
	}
	dir, err := filelock.MkdirTemp(recordsDir(), recordKind)
	if err != nil {
		return nil
	}
	r := lockRecord(dir, os.O_CREATE)
	if r != nil && json.NewEncoder(r.file).Encode(run) != nil {
		r.close(true)
		return nil
	}
	return r
}

func lockRecord(dir string, flags int) *runRecord {
	file, err := os.OpenFile(filepath.Join(dir, "run.json"), os.O_RDWR|flags, 0o600)
	if err != nil {
		return nil
	}
	if !filelock.Try(file, filelock.Exclusive) || !filelock.IsLinked(file) {
		file.Close()
		return nil
	}
	return &runRecord{file, filelock.KeepAlive(dir)}
}

// abandonedRecords yields the other runs with the same bucket and prefix whose commands have ended. The caller closes each record.
func abandonedRecords(own directRun) iter.Seq2[*runRecord, directRun] {
	return func(yield func(*runRecord, directRun) bool) {
		entries, _ := os.ReadDir(recordsDir()) // it may not exist
		for _, e := range entries {
			dir := filepath.Join(recordsDir(), e.Name())
			if !filelock.MaySweep(dir, recordKind) {
				continue
			}
			var run directRun
			switch r := lockRecord(dir, 0); {
			case r == nil:
			case json.NewDecoder(r.file).Decode(&run) != nil || run.URL != own.URL || run.ID == own.ID:
				r.close(false)
			case !yield(r, run):
				return
			}
		}
	}
}

// close unlocks a record, and removes it if its run has left nothing. r may be nil.
func (r *runRecord) close(isClean bool) {
	if r == nil {
		return
	}
	r.stopKeepAlive()
	if isClean {
		_ = os.RemoveAll(filepath.Dir(r.file.Name())) // otherwise the next command finds nothing to do
	}
	r.file.Close()
}
