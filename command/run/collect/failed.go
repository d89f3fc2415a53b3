package collect

import (
	"cmp"
	"context"
	"io/fs"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// failedFiles is what has become of the files of failed tasks.
type failedFiles struct {
	kept         *place.Failed
	err          error // the first that has prevented keeping one
	anyDiscarded bool
}

// fetchFailed keeps the files of a failed task on copies, if -keep-failed asks for them. The caller must not hold mu.
func (c *Collector) fetchFailed(ctx context.Context, s execution.Submission, e api.Ended) {
	if s.FetchFailed == nil || !c.in.Work.Request.Failure.Policy.KeepOutput {
		return
	}
	c.mu.Lock()
	kept := *c.failed.kept
	c.mu.Unlock()
	err := s.FetchFailed(ctx, e, &kept)
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.failed.kept, c.failed.err = kept, cmp.Or(c.failed.err, err)
}

// takeFailed keeps the {out} of a failed task in place, or notes that a task's files are discarded. trace may be nil.
func (c *Collector) takeFailed(e api.Ended, trace *deps.Trace) {
	w, f := c.in.Work, &c.failed
	keeps := w.Request.Failure.Policy.KeepOutput
	switch {
	case !keeps && f.anyDiscarded:
	case w.Request.OnCopies():
		mayHaveWritten := w.Command.UsesOut() || trace != nil && slices.ContainsFunc(trace.Accesses, isWrittenFile) // traces lack {out}
		f.anyDiscarded = !keeps && mayHaveWritten
	case w.Command.UsesOut():
		err := c.in.Out.Dir.FailedFiles(e.Partition, e.Attempt, func(path, name string) error {
			if !keeps {
				f.anyDiscarded = true
				return fs.SkipAll
			}
			return f.kept.Keep(name, func(to string) error { return deliver.Move(path, to) })
		})
		if keeps {
			f.err = cmp.Or(f.err, err)
		}
	}
}

func isWrittenFile(a deps.Access) bool { return a.IsWritten() && a.Stamp.Kind.IsFile() }

// report says where the files are, or how to keep them.
func (f *failedFiles) report(ui *output.UI) {
	if f.err != nil {
		ui.Warnf("cannot keep all files of failed tasks: %s", phrase.WithHint(f.err))
	}
	if f.kept.Files > 0 {
		ui.Notef("%s of failed tasks: %s", phrase.Count(f.kept.Files, "file"), phrase.Escape(f.kept.Dir))
	} else if f.anyDiscarded {
		ui.Hintf("the files of failed tasks are discarded; to keep them, add -keep-failed")
	}
}
