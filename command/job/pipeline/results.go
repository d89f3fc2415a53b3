package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/download"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// CheckBucket is CheckDir for a bucket, which may be nil.
func CheckBucket(ui *output.UI, jobs []*sheaf.Job, dest *bucket.Prefix) error {
	if dest == nil {
		return nil
	}
	writers, err := findWriters(ui, jobs)
	if err != nil {
		return err
	}
	for _, writer := range writers {
		for _, reader := range jobs {
			if err := userfile.CheckResultBucket(reader, dest.Sub(writer.Name).Location()); err != nil {
				return err
			}
		}
	}
	return nil
}

// findWriters returns the jobs that write to -o.
func findWriters(ui *output.UI, jobs []*sheaf.Job) ([]*sheaf.Job, error) {
	writers := slices.DeleteFunc(slices.Clone(jobs), func(job *sheaf.Job) bool { return !hasResults(job) })
	switch {
	case len(writers) > 0:
	case slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return len(job.Results()) > 0 }):
		ignored.Intermediate.WarnOf(ui, "-o")
	default:
		ignored.NoOutputs.WarnOf(ui, "-o")
	}
	for _, writer := range writers {
		if slices.Contains(outputNames(writer), "manifest.json") {
			return nil, exit.Usagef("job %q: -o cannot write an output named manifest.json\nrename the output", writer.Name)
		}
	}
	return writers, nil
}

// CheckDir checks before anything runs that the outputs of the jobs can be written to dir, and that no job reads them from there.
func CheckDir(ui *output.UI, jobs []*sheaf.Job, dir string, isLeftOut bool) error {
	if dir == "" {
		return nil
	}
	writers, err := findWriters(ui, jobs)
	if err != nil || len(writers) == 0 {
		return err
	}
	if err := userfile.CheckWritable(dir); err != nil {
		return err
	}
	for _, writer := range writers {
		for _, reader := range jobs {
			if err := userfile.CheckJobResult(reader, filepath.Join(dir, writer.Name), false, false, isLeftOut); err != nil {
				return err
			}
		}
	}
	return nil
}

// hasResults reports whether -o gets a directory for a job.
func hasResults(job *sheaf.Job) bool { return len(outputNames(job)) > 0 }

// hasOldResults reports whether an earlier run has written its outputs to dir.
func hasOldResults(dir string) bool { return userfile.FilesUnder(dir, dir) != nil }

func outputNames(job *sheaf.Job) (names []string) {
	for _, out := range job.Results() {
		if !out.Intermediate {
			names = append(names, out.Name)
		}
	}
	return names
}

// Finish prints how each run ended, after [Pipeline.WriteOutputs] has returned err for dir. It adds the error of the first run that did
// not succeed.
func (p *Pipeline) Finish(ctx context.Context, conn *connection.Settings, runs []sheaf.RunSummary, dir string, err error) error {
	printsLogs := p.IsOwned && !p.UI.JSON && p.UI.Template == ""
	var outcome error
	var ids []string // for -q, which does not replace the stdout of local tasks
	for i, s := range runs {
		outcome = cmp.Or(outcome, exit.ForRun(s.RunStub))
		if !printsLogs {
			ids = append(ids, string(s.ID))
		} else if err == nil {
			err = p.printLogs(ctx, s)
		}
		progress.FetchLogGaps(ctx, p.Client, &runs[i])
	}
	if progress.IsClosedPipe(err) {
		err = nil
	}
	encoded, printErr := p.UI.Encode(runs, ids...)
	if encoded {
		p.printProblems(runs, dir)
	} else {
		p.printOutcomes(ctx, conn, runs, dir)
	}
	p.warnLeftFiles(runs)
	return exit.WithOutcome(errors.Join(err, printErr), outcome)
}

// WriteOutputs writes the outputs of the runs to the subdirectory of dir, or of the bucket, that is named after its job.
func (p *Pipeline) WriteOutputs(ctx context.Context, d *download.Downloader, runs []sheaf.RunSummary, dir string) (err error) {
	if dir == "" && p.Bucket == nil {
		return nil
	}
	for i, s := range runs {
		job := p.Jobs[i]
		if p.isWritten(job, s) && hasResults(job) {
			opts := download.Options{BareOutputs: outputNames(job), OmitsIntermediate: true, Quiet: p.IsOwned}
			if p.Bucket != nil {
				opts.Bucket = p.Bucket.Sub(job.Name)
			}
			err = errors.Join(err, d.Write(ctx, string(s.ID), filepath.Join(dir, job.Name), opts))
		}
	}
	return err
}

// isWritten reports whether -o gets the outputs of a run. A directory also gets the good samples of a stage that has failed.
func (p *Pipeline) isWritten(job *sheaf.Job, s sheaf.RunSummary) bool {
	follows := func(j *sheaf.Job) bool { return slices.Contains(jobspec.Upstream(j, p.Jobs), job) }
	isStage := job.HasSamples() || slices.ContainsFunc(p.Jobs, follows)
	return s.Status == sheaf.RunSucceeded || s.Status == sheaf.RunFailed && s.ResultSHA != "" && isStage && p.Bucket == nil
}

// printProblems prints only what went wrong, for -q, -json and templates.
func (p *Pipeline) printProblems(runs []sheaf.RunSummary, dir string) {
	for i, s := range runs {
		progress.PrintProblems(p.UI, s, "")
		p.explainFailure(p.Jobs[i], s, dir)
	}
}

// printOutcomes prints a line for each job. A job that needs a failed one names that, instead of its own failure.
func (p *Pipeline) printOutcomes(ctx context.Context, conn *connection.Settings, runs []sheaf.RunSummary, dir string) {
	var failed []string
	for i, s := range runs {
		job := p.Jobs[i]
		s.LeftFiles = false // warnLeftFiles reports them for all jobs together
		runArgs := ""
		if !p.IsOwned {
			runArgs = conn.RunArgs(s.ID)
		}
		needs := jobspec.Dependencies(job)
		cause := slices.IndexFunc(failed, func(name string) bool { return slices.Contains(needs, name) })
		if c := s.Partitions; cause >= 0 && (!job.IsDownstream() || c.Succeeded+c.Reused+c.Failed == 0) {
			fmt.Fprintf(p.UI.Stderr, "%s did not run: it needs %s\n", job.Name, failed[cause])
		} else {
			progress.PrintOutcomeWithReason(p.UI, p.UI.Stderr, s, runArgs, p.ExplainRerun(ctx, job, s))
		}
		p.explainFailure(job, s, dir)
		if s.Status != sheaf.RunSucceeded {
			failed = append(failed, job.Name)
		}
	}
}

// ExplainRerun returns why the first task of a run that was not reused has run again, or "" if that is not known.
func (p *Pipeline) ExplainRerun(ctx context.Context, job *sheaf.Job, s sheaf.RunSummary) string {
	if !job.Reuse || p.reruns(job) {
		return ""
	}
	state := sheaf.PartitionSucceeded
	if s.Partitions.Succeeded == 0 {
		state = sheaf.PartitionFailed
	}
	ran, _, err := p.Client.Partitions(ctx, string(s.ID), api.Read{Params: url.Values{"state": {state.String()}, "per_page": {"1"}}})
	if err != nil || len(ran) == 0 {
		return ""
	}
	explanation, _ := p.Client.Explain(ctx, string(s.ID), ran[0].Index) // the outcome is complete without it
	for _, reason := range explanation.Reasons {
		if reason.Rerun != "" {
			return reason.Rerun
		}
	}
	return ""
}

// warnLeftFiles names the jobs whose tasks have left files that are not kept.
func (p *Pipeline) warnLeftFiles(runs []sheaf.RunSummary) {
	var names []string
	for _, s := range runs {
		if s.LeftFiles && s.Status == sheaf.RunSucceeded {
			names = append(names, s.Name)
		}
	}
	if len(names) > 0 {
		p.UI.Warnf("files left in the working directory or inputs of %s are not kept (write to an output)", strings.Join(names, ", "))
	}
}

// explainFailure adds what the outcome of a failed run does not show: that dir still has the outputs of an earlier run.
func (p *Pipeline) explainFailure(job *sheaf.Job, s sheaf.RunSummary, dir string) {
	old := filepath.Join(dir, job.Name)
	if !p.isWritten(job, s) && dir != "" && hasOldResults(old) {
		p.UI.Warnf("%s is out of date: it has the outputs of an earlier run", old)
	}
}

// printLogs prints the warnings that follow from the traces of a run. If the run has succeeded, it also prints the stdout of its
// partitions in order, and the stderr of those that were not reused.
func (p *Pipeline) printLogs(ctx context.Context, s sheaf.RunSummary) error {
	report := p.Missed.report(s.ID)
	defer report.print(p.UI)
	if s.Status != sheaf.RunSucceeded {
		return nil // the summary has the failure
	}
	if report != nil && report.isSilent { // a second pass would be a third of an unchanged run
		return progress.PrintReduce(ctx, p.UI, p.Client, s)
	}
	reused := make([]bool, s.Partitions.Total)
	label := sync.OnceFunc(func() {
		if len(p.Jobs) > 1 {
			p.UI.Progressf("output of %s:", s.Name)
		}
	})
	f := progress.Follower{Client: p.Client, Run: string(s.ID),
		Ended: func(e api.Ended) error {
			if e.Partition < len(reused) {
				reused[e.Partition] = e.State == sheaf.PartitionReused
			}
			return nil
		},
		Output: func(partition int, stderr bool, data []byte) (err error) {
			switch {
			case len(data) == 0:
			case !stderr:
				label()
				_, err = p.UI.Stdout.Write(data)
			case partition >= len(reused) || !reused[partition]:
				label()
				_, err = p.UI.Stderr.Write(data)
			}
			return err
		}}
	if err := f.Follow(ctx); err != nil {
		return err
	}
	return progress.PrintReduce(ctx, p.UI, p.Client, s)
}
