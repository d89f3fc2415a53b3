// Package pipeline runs the jobs of one file together: it submits all or none of them, follows them, and writes their outputs.
package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// cleanupTimeout bounds stopping and removing runs, which continues after Ctrl-C.
const cleanupTimeout = 30 * time.Second

// Pipeline is the jobs of a file on one agent.
type Pipeline struct {
	UI     *output.UI
	Client *api.Client
	Jobs   []*sheaf.Job // in topological order
	// IsSingle means that the user sees the only job, and no pipeline. Its run may be one that exists, so it is never withdrawn.
	IsSingle bool
	ID       sheaf.RunID // if set, that of a single job's run
	Hold     bool        // leave the runs paused
	Rerun    bool        // reuse nothing
	// Renewed has the reasons why single jobs reuse nothing, by their names.
	Renewed map[string]string
	Bucket  *bucket.Prefix // if set, it gets the outputs instead of a directory
	// IsOwned means that the runs end with this command: it prints their logs, and does not wait for nodes to join.
	IsOwned    bool
	IsDetached bool             // nobody follows the runs
	Status     *localrun.Writer // may be nil
	Missed     *MissedFiles     // nil unless jobs run again with the files that they have missed

	Runs []sheaf.RunStub // one for each job, set by Submit
}

// Submit creates a run of every job through send, except of those whose runs Missed keeps. If one is rejected, it deletes the others. All
// runs are on hold until the last one exists.
func (p *Pipeline) Submit(ctx context.Context, send func(context.Context, api.SubmitRequest) (api.SubmitReply, error)) error {
	var sent []sheaf.RunID
	p.Runs = nil
	for _, job := range p.Jobs {
		if run, found := p.Missed.keptRun(job); found {
			p.Runs = append(p.Runs, run)
			continue
		}
		req := api.SubmitRequest{ID: cmp.Or(p.ID, sheaf.NewRunID(job.Name)), Hold: p.Hold || !p.IsSingle, Rerun: p.reruns(job),
			Job: jobspec.Pin(job, p.Jobs, p.Runs)}
		err := p.checkPlacement(ctx, req.Job)
		if err == nil {
			var reply api.SubmitReply
			reply, err = send(ctx, req)
			p.Runs = append(p.Runs, reply.Run)
			if err == nil || mayHaveSucceeded(err) {
				sent = append(sent, req.ID)
			}
			p.UI.WarnEscaped(reply.Warning)
		}
		switch {
		case err == nil:
		case !p.IsSingle:
			p.withdraw(ctx, sent)
			return fmt.Errorf("job %q: %w", job.Name, err)
		default:
			if len(sent) > 0 && !p.IsOwned {
				WarnMaybeCreated(p.UI, req.ID, err)
			}
			return err
		}
	}
	if p.Hold || p.IsSingle {
		return nil
	}
	err := p.release(ctx)
	if err != nil {
		p.withdraw(ctx, sent)
	}
	return err
}

func (p *Pipeline) release(ctx context.Context) error {
	for i, run := range slices.Backward(p.Runs) { // nothing starts before its dependents are released
		if run.Status.Terminal() {
			continue
		}
		released, err := p.Client.Release(ctx, string(run.ID))
		if err == nil {
			p.Runs[i] = released
		} else if sheaf.ClassOf(err) != sheaf.Conflict { // a conflict means that the run has ended already
			return fmt.Errorf("release run %s: %w", run.ID, err)
		}
	}
	return nil
}

// WarnMaybeCreated warns if a request that has failed with err may have created its run.
func WarnMaybeCreated(ui *output.UI, id sheaf.RunID, err error) {
	if mayHaveSucceeded(err) {
		ui.Warnf("run %s may have been created; to submit the job again without running it twice, add -id %s", id, id)
	}
}

// checkPlacement prints the agent's warnings about a job. If it is owned and cannot be placed, it would wait forever.
func (p *Pipeline) checkPlacement(ctx context.Context, job sheaf.Job) error {
	if p.IsSingle && !p.IsOwned && !p.needsPlan(&job) {
		return nil
	}
	placement, err := p.Client.Plan(ctx, job)
	if err != nil {
		return ctx.Err() // the submission reports other errors
	}
	p.UI.WarnEscaped(placement.Warnings...)
	p.UI.Advise(placement.Remedies)
	if p.IsOwned {
		return plan.CheckPlacement(placement)
	}
	plan.AdviseUpload(p.UI, &job, placement)
	return nil
}

// needsPlan reports whether the agent may have warnings about a job that following its run would not show.
func (p *Pipeline) needsPlan(job *sheaf.Job) bool {
	return len(jobspec.NodeAttributes(job)) > 0 || p.IsDetached && readsResults(job) || plan.LocalInput(job) != ""
}

// readsResults reports whether a job reads the result of another run.
func readsResults(job *sheaf.Job) bool {
	return slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool {
		_, _, ok := sheaf.CutResult(in.Source)
		return ok
	})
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
	if !ok {
		return true
	}
	if e.Unsent {
		return false
	}
	return e.Class == sheaf.Unavailable || e.Class == sheaf.TimedOut || e.Class == sheaf.Internal
}

// Stop cancels the runs that have not ended, also after Ctrl-C.
func (p *Pipeline) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return p.stopAll(ctx, p.Runs)
}

func (p *Pipeline) stopAll(ctx context.Context, runs []sheaf.RunStub) (err error) {
	for _, run := range slices.Backward(runs) {
		if !run.Status.Terminal() {
			err = errors.Join(err, p.stop(ctx, run.ID))
		}
	}
	return err
}

// stop cancels a run, unless it has ended.
func (p *Pipeline) stop(ctx context.Context, id sheaf.RunID) error {
	if _, err := p.Client.Stop(ctx, string(id)); sheaf.ClassOf(err) != sheaf.Conflict {
		return err
	}
	return nil
}
