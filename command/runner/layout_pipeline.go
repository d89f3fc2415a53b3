package runner

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// pipelineLayout shows a line for each job, and writes JOB/OUTPUT below -o.
type pipelineLayout struct {
	*session
}

func (l *pipelineLayout) selectJobs(all []*sheaf.Job) ([]*sheaf.Job, error) {
	jobs, err := pipeline.Prepare(l.Builder, all, l.Only)
	if err != nil || l.Detach || l.DryRun && l.On.Local || l.stores(jobs) {
		return jobs, err
	}
	return jobs, cmp.Or(pipeline.CheckDir(l.UI, jobs, l.Dir, l.leavesOutResults()), pipeline.CheckBucket(l.UI, jobs, l.Bucket))
}

func (l *pipelineLayout) plan(ctx context.Context) error { return l.pipeline.Plan(ctx) }

func (l *pipelineLayout) begin() {
	for _, job := range l.pipeline.Jobs {
		if reason := l.pipeline.Renewed[job.Name]; reason != "" {
			l.UI.Notef("%s runs again: %s", job.Name, phrase.Escape(reason))
		}
	}
}

func (l *pipelineLayout) printDetached() error {
	runs := l.pipeline.Runs
	ids := output.RunIDs(runs)
	if ok, err := l.UI.Encode(runs, ids...); ok {
		return err
	}
	for _, id := range ids {
		l.UI.Println(id)
	}
	if l.Hold {
		l.UI.Hintf("the runs are paused; start each with: agent job release RUN")
	} else {
		l.UI.Hintf("to follow the last one: agent job status -watch %s", l.Conn.RunArgs(runs[len(runs)-1].ID))
	}
	return nil
}

func (l *pipelineLayout) watch(ctx context.Context) ([]sheaf.RunSummary, error) {
	return l.pipeline.Watch(ctx)
}

func (l *pipelineLayout) printContinuing(runs []sheaf.RunSummary) {
	for i, s := range runs {
		if !s.Status.Terminal() {
			l.UI.Warnf("%s continues\nto stop it: agent job stop %s", s.ID, l.Conn.RunArgs(s.ID))
		}
		if job := l.pipeline.Jobs[i]; l.Dir != "" && hasResults(job) {
			l.UI.Hintf("to get its outputs: %s", l.resultsCommand(s.ID, filepath.Join(l.Dir, job.Name)))
		}
	}
}

func (l *pipelineLayout) writeUnfinished(ctx context.Context, runs []sheaf.RunSummary) error {
	return l.pipeline.WriteOutputs(ctx, l.downloader(), runs, l.Dir)
}

// writeFailed writes the outputs of failed attempts, if the jobs keep them and nobody could fetch them later.
func (l *pipelineLayout) writeFailed(ctx context.Context, runs []sheaf.RunSummary) (err error) {
	if !l.KeepFailed && (l.On.Standing || l.Dir == "") {
		return nil
	}
	parent := filepath.Join(l.Dir, workdir.FailedName(l.started))
	for _, run := range runs {
		if !run.KeepOutput || run.Partitions.Failed == 0 {
			continue
		}
		dir := filepath.Join(parent, run.Name)
		sum, failedErr := l.downloader().WriteFailed(ctx, string(run.ID), dir, nil)
		if err = errors.Join(err, failedErr); sum.Files > 0 {
			l.UI.Notef("%s: %s of failed attempts", phrase.Escape(dir), phrase.Count(sum.Files, "file"))
		}
	}
	return err
}

func (l *pipelineLayout) finish(ctx context.Context, runs []sheaf.RunSummary) error {
	write := func(dir string) error { return l.pipeline.WriteOutputs(ctx, l.downloader(), runs, dir) }
	err := l.rescue(ctx, runs, write(l.Dir), write)
	if errors.Is(err, errLostOutputs) {
		return err
	}
	if l.variables != nil {
		l.variables.report(runs)
	}
	err = l.pipeline.Finish(ctx, l.Conn, runs, l.Dir, errors.Join(err, l.writeFailed(ctx, runs)))
	switch {
	case err != nil && ctx.Err() != nil:
		return l.endEarly(exit.Interrupted, "interrupted")
	case err == nil && l.Style.ShellDefaults && l.Dir == "" && l.Bucket == nil && slices.ContainsFunc(l.pipeline.Jobs, hasResults):
		l.UI.Progressf("to get the outputs, run the command again with -o DIR: finished partitions are reused")
	}
	return err
}
