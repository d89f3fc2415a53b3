package pipeline

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

// MarkUploads makes the jobs read the inputs of this machine from uploads.
func MarkUploads(jobs []*sheaf.Job) error {
	for _, job := range jobs {
		if job.Publish != nil && strings.HasPrefix(job.Publish.To, "file:") {
			return exit.Usagef("job %q would publish to a directory of a node, not of this machine\n"+
				"publish to a bucket, or get the outputs with -o", job.Name)
		}
		for i, in := range job.Inputs {
			if in.Region != "" || !strings.HasPrefix(in.Source, "file:") { // the files of a region stay there
				continue
			}
			if job.Multiregion != nil {
				return exit.Usagef("job %q runs in several regions, so its input %q cannot be uploaded\n"+
					"copy it to a bucket; if the nodes have that path, add -shared-fs", job.Name, in.Name)
			}
			job.Inputs[i].Upload = true
		}
	}
	return nil
}

// RunAttached submits the jobs through send, follows them, and writes their outputs to dir, if that is set. An interrupt stops the runs.
func (p *Pipeline) RunAttached(ctx context.Context, conn *connection.Settings, dir string,
	send func(api.SubmitRequest) (api.SubmitReply, error)) error {
	for _, job := range p.Jobs {
		if job.Task.Worker != nil {
			isolateWorkers(job)
		}
	}
	runs, err := p.runToEnd(ctx, send, func() {})
	if err == nil {
		return p.Finish(ctx, conn, runs, dir)
	}
	if len(p.Runs) == 0 { // the submission has failed
		return err
	}
	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	stopErr := p.stopAll(stopCtx, p.Runs)
	if stopErr != nil || ctx.Err() == nil {
		return errors.Join(err, stopErr)
	}
	return p.interrupted()
}

func (p *Pipeline) interrupted() error {
	hint := "run the same command again to continue"
	if p.Rerun {
		hint += ", without -rerun"
	}
	return exit.Errorf(exit.Interrupted, "interrupted: finished partitions are kept\n%s", hint)
}

// isolateWorkers keeps a job from getting the warm workers of an earlier run, by a random value in its meta. Results are still reused,
// because reuse does not compare meta.
func isolateWorkers(job *sheaf.Job) {
	meta := map[string]string{}
	maps.Copy(meta, job.Meta)
	meta[localexec.InvocationMeta] = rand.Text()
	job.Meta = meta
}
