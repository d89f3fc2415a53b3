// Package pipeline runs the jobs of one file together: it submits all or none of them, follows them, and writes their outputs.
package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// cleanupTimeout bounds the removal of the runs of a rejected pipeline, which continues after Ctrl-C.
const cleanupTimeout = 30 * time.Second

// Pipeline runs the jobs of a file on one agent.
type Pipeline struct {
	UI     *output.UI
	Client *api.Client
	Jobs   []*sheaf.Job   // in topological order
	Rerun  bool           // reuse nothing
	Bucket *bucket.Prefix // if set, it gets the outputs instead of a directory
	// Local means that the runs belong to this command: it prints their logs, and does not wait for nodes to join.
	Local    bool
	Builder  *flagjob.Builder // has loaded the jobs of `agent run FILE`
	Status   *localrun.Writer // may be nil
	StateDir string           // of the command, or ""; only if Local

	Runs   []sheaf.RunStub              // one for each job, set by Submit
	traces map[sheaf.RunID]*traceReport // only if Local
}

// Submit creates a run of every job through send. If one is rejected, it deletes the others. All runs are on hold until the last one
// exists. If hold is set, they are not released.
func (p *Pipeline) Submit(ctx context.Context, hold bool, send func(api.SubmitRequest) (api.SubmitReply, error)) error {
	return p.submit(ctx, hold, send, nil)
}

// submit is Submit for the jobs that have no run among kept.
func (p *Pipeline) submit(ctx context.Context, hold bool, send func(api.SubmitRequest) (api.SubmitReply, error),
	kept map[string]sheaf.RunStub) error {
	var sent []sheaf.RunID
	p.Runs = nil
	for _, job := range p.Jobs {
		if run, found := kept[job.Name]; found {
			p.Runs = append(p.Runs, run)
			continue
		}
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
			return &exit.Error{Code: exit.Code(err), Msg: fmt.Sprintf("job %q: %s", job.Name, phrase.WithHint(err))}
		}
	}
	if hold {
		return nil
	}
	for i, run := range slices.Backward(p.Runs) { // nothing starts before its dependents are released
		if run.Status.Terminal() {
			continue
		}
		released, err := p.Client.Release(ctx, string(run.ID))
		if err == nil {
			p.Runs[i] = released
		} else if sheaf.ClassOf(err) != sheaf.Conflict { // a conflict means that the run has ended already
			p.withdraw(ctx, sent)
			return fmt.Errorf("release run %s: %w", run.ID, err)
		}
	}
	return nil
}

// pin returns a copy of a job that depends on this pipeline's runs by their IDs. It then reads their results, even if someone submits
// a job of the same name meanwhile.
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
	if !ok {
		return true
	}
	if e.Unsent {
		return false
	}
	return e.Class == sheaf.Unavailable || e.Class == sheaf.TimedOut || e.Class == sheaf.Internal
}

// stop cancels a run, unless it has ended.
func (p *Pipeline) stop(ctx context.Context, id sheaf.RunID) error {
	if _, err := p.Client.Stop(ctx, string(id)); sheaf.ClassOf(err) != sheaf.Conflict {
		return err
	}
	return nil
}
