// Package pipeline runs the jobs of one file together: it submits all or none of them, follows them, and writes their outputs.
package pipeline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/plan"
	"github.com/sheaf-run/agent/command/resultdir"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// cleanupTimeout bounds the removal of the runs of a rejected pipeline, which continues after Ctrl-C.
const cleanupTimeout = 30 * time.Second

// Pipeline is the jobs of a file, and the agent that runs them.
type Pipeline struct {
	UI     *output.UI
	Client *api.Client
	Jobs   []*sheaf.Job // each after its dependencies
	Rerun  bool         // reuse nothing
	// Local means that the runs belong to this command: it prints their logs, and does not wait for nodes to join.
	Local   bool
	Builder *flagjob.Builder // that has loaded the jobs; only if Local

	Runs []sheaf.RunStub // of Jobs, set by Submit
}

// Prepare selects the jobs of -only, sets their parameters, and reports likely errors.
func Prepare(b *flagjob.Builder, all []*sheaf.Job, only []string) ([]*sheaf.Job, error) {
	jobs, err := Select(all, only)
	if err != nil {
		return nil, err
	}
	if err := b.CheckNamedPaths(jobs); err != nil {
		return nil, err
	}
	warnOmitted(b.UI, all, jobs, b.ResultDir)
	warnOrphans(b.UI, all, b.ResultDir)
	for _, job := range jobs {
		b.WarnJob(job)
	}
	return b.Params.ApplyAll(jobs)
}

// warnOmitted warns about the outputs in dir of the jobs that need a selected one, directly or not, and are not selected.
func warnOmitted(ui *output.UI, all, selected []*sheaf.Job, dir string) {
	affected := map[string]bool{}
	for _, job := range all {
		if slices.Contains(selected, job) {
			affected[job.Name] = true
			continue
		}
		needs := slices.DeleteFunc(slices.Clone(jobspec.Dependencies(job)), func(name string) bool { return !affected[name] })
		affected[job.Name] = len(needs) > 0
		if old := filepath.Join(dir, job.Name); dir != "" && len(needs) > 0 && resultdir.FilesUnder(old, old) != nil {
			ui.Warnf("%s may be out of date: -only leaves out job %q, which needs %q\nto update it, run without -only",
				old, job.Name, needs[0])
		}
	}
}

// warnOrphans warns about the result folders in dir that none of the jobs writes.
func warnOrphans(ui *output.UI, all []*sheaf.Job, dir string) {
	entries, _ := os.ReadDir(dir) // CheckDir reports errors
	for _, e := range entries {
		written := slices.ContainsFunc(all, func(job *sheaf.Job) bool { return job.Name == e.Name() && len(job.Results()) > 0 })
		if old := filepath.Join(dir, e.Name()); e.IsDir() && !written && resultdir.FilesUnder(old, old) != nil {
			ui.Warnf("%q has the outputs of an earlier run, and no job of this file updates it\n"+
				"if its job was renamed or removed, delete it", old)
		}
	}
}

// Select returns the named jobs and those that they need. Without names it returns all.
func Select(jobs []*sheaf.Job, names []string) ([]*sheaf.Job, error) {
	if len(names) == 0 {
		return jobs, nil
	}
	var known []string
	for _, job := range jobs {
		known = append(known, job.Name)
	}
	for _, name := range names {
		if slices.Contains(known, name) {
			continue
		}
		if near := jobspec.Nearest(name, known); near != "" {
			return nil, exit.Usagef("-only %q: the file has no such job\ndid you mean %q?", name, near)
		}
		return nil, exit.Usagef("-only %q: the file has no such job\nits jobs are %q", name, known)
	}
	needed := slices.Clone(names)
	for _, job := range slices.Backward(jobs) {
		if slices.Contains(needed, job.Name) {
			needed = append(needed, jobspec.Dependencies(job)...)
		}
	}
	return slices.DeleteFunc(slices.Clone(jobs), func(job *sheaf.Job) bool { return !slices.Contains(needed, job.Name) }), nil
}

// Submit creates a run of every job through send, or of none. The runs are held until all exist; with hold they stay so.
func (p *Pipeline) Submit(ctx context.Context, hold bool, send func(api.SubmitRequest) (api.SubmitReply, error)) error {
	var sent []sheaf.RunID
	for _, job := range p.Jobs {
		req := api.SubmitRequest{ID: sheaf.NewRunID(job.Name), Hold: true, Rerun: p.Rerun, Job: p.pin(job)}
		err := p.checkPlacement(ctx, req.Job)
		if err == nil {
			var reply api.SubmitReply
			reply, err = send(req)
			p.Runs = append(p.Runs, reply.Run)
			if err == nil || mayHaveSucceeded(err) {
				sent = append(sent, req.ID)
			}
			p.UI.WarnEscaped(reply.Warning)
		}
		if err != nil {
			p.withdraw(ctx, sent)
			return &exit.Error{Code: exit.Code(err), Msg: fmt.Sprintf("job %q: %s", job.Name, output.WithHint(err))}
		}
	}
	if hold {
		return nil
	}
	for i, run := range slices.Backward(p.Runs) { // nothing starts before its dependents are released
		released, err := p.Client.Release(ctx, string(run.ID))
		if err == nil {
			p.Runs[i] = released
		} else if sheaf.ClassOf(err) != sheaf.Conflict { // it has not ended already
			p.withdraw(ctx, sent)
			return fmt.Errorf("release run %s: %w", run.ID, err)
		}
	}
	return nil
}

// pin returns a job that comes after this pipeline's runs of its dependencies, and so reads their results, whatever else is
// submitted meanwhile.
func (p *Pipeline) pin(job *sheaf.Job) sheaf.Job {
	pinned := p.withoutOrder(job)
	needs := jobspec.Dependencies(job)
	for _, run := range p.Runs {
		if slices.Contains(needs, run.Name) {
			pinned.After = append(pinned.After, string(run.ID))
		}
	}
	return pinned
}

// withoutOrder returns a job that comes after no other job of the pipeline.
func (p *Pipeline) withoutOrder(job *sheaf.Job) sheaf.Job {
	j := *job
	j.After = slices.DeleteFunc(slices.Clone(j.After), p.has)
	return j
}

func (p *Pipeline) has(name string) bool {
	return slices.ContainsFunc(p.Jobs, func(job *sheaf.Job) bool { return job.Name == name })
}

// checkPlacement prints the agent's warnings about a job. A local job that cannot be placed is an error: it would wait forever.
func (p *Pipeline) checkPlacement(ctx context.Context, job sheaf.Job) error {
	placement, err := p.Client.Plan(ctx, job)
	if err != nil {
		return ctx.Err() // the submission reports other errors
	}
	p.UI.WarnEscaped(placement.Warnings...)
	if p.Local {
		return plan.CheckPlacement(placement)
	}
	return nil
}

// withdraw stops and deletes runs, dependents first.
func (p *Pipeline) withdraw(ctx context.Context, runs []sheaf.RunID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	p.Runs = nil
	for _, id := range slices.Backward(runs) {
		err := p.stop(ctx, id)
		if err == nil {
			err = p.Client.Delete(ctx, string(id))
		}
		if err != nil && sheaf.ClassOf(err) != sheaf.NotFound {
			p.UI.Warnf("run %s may be left behind: %v\nagent job stop %[1]s", id, err)
		}
	}
}

// mayHaveSucceeded reports whether a failed request may have taken effect.
func mayHaveSucceeded(err error) bool {
	e, ok := errors.AsType[*sheaf.Error](err)
	return !ok || !e.Unsent && (e.Class == sheaf.Unavailable || e.Class == sheaf.TimedOut || e.Class == sheaf.Internal)
}

// stop cancels a run, unless it has ended.
func (p *Pipeline) stop(ctx context.Context, id sheaf.RunID) error {
	if _, err := p.Client.Stop(ctx, string(id)); sheaf.ClassOf(err) != sheaf.Conflict {
		return err
	}
	return nil
}
