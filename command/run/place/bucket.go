package place

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/place/outbucket"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// OpenBucket returns the bucket of -o, or nil if that is none.
func OpenBucket(ctx context.Context, req *request.Request) *outbucket.Bucket {
	if req.Output.Bucket == nil {
		return nil
	}
	return outbucket.New(ctx, req.Output.Bucket)
}

// ListBucket lists the bucket of -o in the background, if there is one. The function that it returns
// waits for that, and takes the items.
func ListBucket(ctx context.Context, ui *output.UI, req *request.Request, bucket *outbucket.Bucket) func(*items.List) error {
	if bucket == nil {
		return func(*items.List) error { return nil }
	}
	listed := make(chan error, 1)
	go func() { listed <- bucket.List(ctx, ui.Counter("listed %s objects of -o")) }()
	return func(list *items.List) error {
		for name := range list.ObjectsInOut() {
			bucket.Protect(name)
		}
		err := <-listed
		if sheaf.ClassOf(err) == sheaf.Denied && !req.Resume.SkipsItems() { // a run of everything only has to write
			return nil
		}
		return err
	}
}

// UploadUnsent uploads what earlier runs have left of the tasks that consumed their items, and so cannot run again. It follows Recover.
func UploadUnsent(ui *output.UI, req *request.Request, bucket *outbucket.Bucket) error {
	if bucket == nil || req.Output.DryRun {
		return nil
	}
	for _, dir := range outdir.UnsentDirs(req.Output.Dir) {
		tasks, err := outdir.Unsent(dir)
		if err == nil {
			err = uploadAll(bucket, tasks)
		}
		if err != nil {
			return fmt.Errorf("upload the files in %q: %w", dir, err)
		}
		ui.Notef("uploaded the files of %s that an earlier run had left in %q", phrase.Count(len(tasks), "task"), dir)
		_ = os.Remove(dir) // otherwise the next run does
	}
	return nil
}

// uploadAll returns the error of any task.
func uploadAll(bucket *outbucket.Bucket, tasks []outdir.Sealed) error {
	queue, errs := bucket.NewQueue(""), make([]error, len(tasks))
	for i, task := range tasks {
		queue.AwaitSpace()
		queue.Add(task, func(_ []string, err error) { errs[i] = err })
	}
	queue.Wait()
	return cmp.Or(errs...)
}

// warnUnsent names the files that are left for UploadUnsent, and removes the hidden directory of a bucket if nothing is.
func warnUnsent(ui *output.UI, req *request.Request) {
	for _, dir := range outdir.UnsentDirs(req.Output.Dir) {
		ui.Warnf("the files of tasks that consumed their items are not uploaded, and may be the only copies: they are in %q, such as %q\n"+
			"the next run with this -o uploads them", dir, strings.TrimPrefix(outdir.FirstFile(dir), dir+"/"))
	}
	_ = os.Remove(req.Output.Dir) // unless it has files
}
