package runner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// store stores standing jobs in order, after the cluster has checked all of them. With -now it also starts a run, and follows it.
func (s *session) store(ctx context.Context) error {
	p, client := s.pipeline, s.conn.Client()
	if !p.IsSingle {
		reply, err := client.CheckStanding(ctx, p.Jobs...)
		if err != nil {
			return err
		}
		s.UI.WarnEscaped(reply.Warnings...)
	}
	var stored []sheaf.Standing
	var names []string
	for _, job := range p.Jobs {
		old, oldErr := client.Standing(ctx, job.Namespace, job.Name)
		standing, err := client.PutStanding(ctx, *job)
		for err != nil && strings.Contains(err.Error(), sheaf.MsgCopyingUploads) { // the server has waited for some seconds
			s.UI.Hintf("%s: %s", job.Name, sheaf.MsgCopyingUploads)
			standing, err = client.PutStanding(ctx, *job)
		}
		if err != nil {
			if len(stored) > 0 {
				s.UI.Warnf("only these jobs were stored: %s\nsubmit the file again", strings.Join(names, ", "))
			}
			return err
		}
		stored, names = append(stored, standing), append(names, job.Name)
		if oldErr == nil && old.Version != standing.Version {
			s.UI.Hintf("%s replaces version %d", job.Name, old.Version)
		}
		if s.Conn.Config().Region != s.selectedRegion {
			s.warnDuplicateStanding(ctx, job)
		}
		s.warnUploads(job)
		s.hintMatches(standing)
	}
	if s.Now {
		return s.start(ctx, stored[0])
	}
	warnStoredLimit(ctx, s.UI, client, stored[0].Namespace)
	ignored.Standing.Warn(s.UI, s.Flags)
	return s.printStored(stored, names)
}

func (s *session) printStored(stored []sheaf.Standing, names []string) error {
	var value any = stored
	if s.pipeline.IsSingle {
		value = stored[0]
	}
	if ok, err := s.UI.Encode(value, names...); ok {
		return err
	}
	for _, standing := range stored {
		_, err := fmt.Fprintf(s.UI.Stdout, "%s version %d: %s\n", standing.Name, standing.Version, output.NextStart(standing))
		if err != nil {
			return err
		}
	}
	s.UI.Hintf("start a run now: %s · its runs: agent job list %s-filter 'name == %q'",
		s.StartCommand(s.pipeline.Jobs[0]), s.Conn.NamespaceFlag(), names[0])
	return nil
}

// hintMatches says which inputs of a stored job are matched by day.
func (r *Runner) hintMatches(job sheaf.Standing) {
	var matches []string
	for _, in := range job.Inputs {
		if in.Match != "" {
			matches = append(matches, in.Name+" is "+in.Match)
		}
	}
	if len(matches) > 0 {
		r.UI.Hintf("inputs of %s: %s", job.Name, strings.Join(matches, "; "))
	}
}

// StartCommand returns the command that starts a standing job, with the values of -param and those that it still needs.
func (r *Runner) StartCommand(job *sheaf.Job) string {
	command := "agent standing start " + r.Conn.NamespaceFlag() + job.Name
	given, _ := r.Builder.Params.Values() // that command reports errors
	for _, p := range job.Parameters {
		if value, ok := given[p.Name]; ok {
			command += " -param " + phrase.ShellQuote(p.Name+"="+value)
		} else if p.Default == nil && p.From == "" {
			command += " -param " + p.Name + "=VALUE"
		}
	}
	return command
}

// warnDuplicateStanding warns if the agent's own region also has a standing job that was just submitted to another region.
func (r *Runner) warnDuplicateStanding(ctx context.Context, job *sheaf.Job) {
	local, err := r.Conn.RegionClient("")
	if err != nil {
		return
	}
	health, err := local.Health(ctx)
	if err != nil || health.Region == job.Region {
		return
	}
	if _, err := local.Standing(ctx, job.Namespace, job.Name); err == nil {
		r.UI.Warnf("region %s also keeps a standing job %q, and both start runs\nagent standing delete -region %s -namespace %s %s",
			health.Region, job.Name, health.Region, job.Namespace, job.Name)
	}
}

// StartStanding starts a run of a standing job, and follows it.
func (r *Runner) StartStanding(ctx context.Context, client *api.Client, name string) error {
	s := r.newSession(true)
	s.attach(target.Standing{Env: r.Env}.Attach(client))
	return s.start(ctx, sheaf.Standing{Name: name})
}

func (s *session) start(ctx context.Context, standing sheaf.Standing) error {
	params, err := s.Builder.Params.Values()
	if err != nil {
		return err
	}
	client, id := s.conn.Client(), cmp.Or(sheaf.RunID(s.ID), sheaf.NewRunID(standing.Name))
	reply, err := target.CreateRun(ctx, s.UI, func() (api.SubmitReply, error) {
		return client.StartStanding(ctx, standing.Namespace, standing.Name,
			api.StandingStart{ID: id, Params: params, Hold: s.Hold, Rerun: s.Rerun})
	})
	if err != nil {
		pipeline.WarnMaybeCreated(s.UI, id, err)
		return err
	}
	if !reply.Created {
		s.UI.Hintf("run %s exists, so nothing new starts; for a new run, choose another -id", id)
	}
	run, _, err := client.Run(ctx, string(id), api.Read{})
	if err == nil { // follow reports errors
		s.hintStartValues(&run.Job)
		if !s.Now {
			s.warnUploads(&run.Job)
		}
	}
	s.UI.WarnEscaped(reply.Warning)
	s.pipeline.Runs = []sheaf.RunStub{reply.Run}
	s.conn.SetLast(reply.Run)
	return s.follow(ctx)
}

// warnUploads warns if a standing job has uploads.
func (r *Runner) warnUploads(job *sheaf.Job) {
	if warning := output.FixedUploads(job); warning != "" {
		r.UI.Warn(warning)
	}
}

// hintStartValues shows the values of a start that its user has not typed.
func (r *Runner) hintStartValues(job *sheaf.Job) {
	if slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.SetBy == sheaf.SetByDefault }) {
		r.UI.Hintf("parameters: %s", progress.FormatParameters(job.Parameters))
	}
	if job.ScheduledAt != nil {
		r.UI.Hintf("${schedule.…} refer to this start, at %s", sheaf.FormatScheduled(*job.ScheduledAt))
	}
}

// warnStoredLimit warns if the namespace of a standing job has reached its limit of stored bytes. A
// token need not be allowed to read them, so errors are ignored.
func warnStoredLimit(ctx context.Context, ui *output.UI, client *api.Client, namespace string) {
	q, err := client.Quota(ctx, namespace)
	if err != nil || q.Limit.Stored == nil || q.Used.Stored == nil {
		return
	}
	if *q.Used.Stored < *q.Limit.Stored {
		return
	}
	ui.Warnf("the job skips its starts while namespace %q stores %s and its quota allows %s: delete finished runs with "+
		"`agent job delete`, or ask an administrator for a higher limit", namespace, q.Used.Stored.Rounded(), q.Limit.Stored.Rounded())
}
