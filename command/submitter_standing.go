package command

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/sheaf"
)

// submitStanding stores a standing job in the cluster. With -now it also starts a run and follows it.
func (r *submitter) submitStanding(c *cobra.Command, job *sheaf.Job) error {
	if r.local {
		return exit.Usagef("-local ends with its run, so nobody could keep the job's schedule\n" +
			"submit it to a cluster, or leave periodic, trigger and on_request out")
	}
	if len(r.builder.Params.Assignments) > 0 || r.now {
		if !r.now {
			return exit.Usagef("-param sets values for one run, and only -now starts one\nadd -now, or change the default of the parameter")
		}
		if _, err := r.builder.Params.Apply(job); err != nil {
			return err
		}
	}
	if r.now {
		if err := r.checkResultDir(job); err != nil {
			return err
		}
	}
	selectedRegion := r.conn.Config().Region
	client, err := r.conn.HomeClient(c.Context(), job)
	if err != nil {
		return err
	}
	if err := r.upload(c.Context(), client, job); err != nil {
		return err
	}
	if listsDirectory(job) {
		reply, _ := client.CheckStanding(c.Context(), job) // storing it reports errors
		r.ui.WarnEscaped(reply.Warnings...)
	}
	standing, err := client.PutStanding(c.Context(), *job)
	if err != nil {
		return err
	}
	if r.conn.Config().Region != selectedRegion {
		r.warnDuplicateStanding(c.Context(), job)
	}
	r.warnUploads(job)
	if r.now {
		return r.startStanding(c.Context(), client, standing)
	}
	warnStoredLimit(c.Context(), r.ui, client, standing.Namespace)
	ignored.Standing.Warn(r.ui, c)
	if ok, err := r.ui.Encode(standing, standing.Name); ok {
		return err
	}
	_, err = fmt.Fprintf(r.ui.Stdout, "%s version %d: %s\n", standing.Name, standing.Version, describeNextStart(standing))
	scope := r.conn.NamespaceFlag()
	r.ui.Hintf("start a run now: %s · its runs: agent job list %s-filter 'name == %q'",
		r.startCommand(job), scope, standing.Name)
	return err
}

// startCommand returns the command that starts a standing job, with the values of -param and those that it still needs.
func (r *submitter) startCommand(job *sheaf.Job) string {
	command := "agent standing start " + r.conn.NamespaceFlag() + job.Name
	given, _ := r.builder.Params.Values() // that command reports errors
	for _, p := range job.Parameters {
		if value, ok := given[p.Name]; ok {
			command += " -param " + output.ShellQuote(p.Name+"="+value)
		} else if p.Default == nil && p.From == "" {
			command += " -param " + p.Name + "=VALUE"
		}
	}
	return command
}

// warnDuplicateStanding warns if the agent's own region also has a standing job that was just submitted to another region.
func (r *submitter) warnDuplicateStanding(ctx context.Context, job *sheaf.Job) {
	local, err := r.conn.RegionClient("")
	if err != nil {
		return
	}
	health, err := local.Health(ctx)
	if err != nil || health.Region == job.Region {
		return
	}
	if _, err := local.Standing(ctx, job.Namespace, job.Name); err == nil {
		r.ui.Warnf("region %s also keeps a standing job %q, and both start runs\nagent standing delete -region %s -namespace %s %s",
			health.Region, job.Name, health.Region, job.Namespace, job.Name)
	}
}

// startStanding starts a run of a standing job, and follows it.
func (r *submitter) startStanding(ctx context.Context, client *api.Client, standing sheaf.Standing) error {
	params, err := r.builder.Params.Values()
	if err != nil {
		return err
	}
	id := r.runID(standing.Name)
	reply, err := r.createRun(ctx, id, func() (api.SubmitReply, error) {
		return client.StartStanding(ctx, standing.Namespace, standing.Name,
			api.StandingStart{ID: id, Params: params, Hold: r.hold, Rerun: r.rerun})
	})
	if err != nil {
		return err
	}
	if !reply.Created {
		r.ui.Hintf("run %s exists, so nothing new starts; for a new run, choose another -id", id)
	}
	run, _, err := client.Run(ctx, string(id), api.Read{})
	if err == nil { // follow reports errors
		r.hintStartValues(&run.Job)
		if !r.now {
			r.warnUploads(&run.Job)
		}
	}
	return r.follow(ctx, client, reply)
}

// warnUploads warns if a standing job has uploads.
func (r *submitter) warnUploads(job *sheaf.Job) {
	if warning := describeUploads(job); warning != "" {
		r.ui.Warn(warning)
	}
}

// hintStartValues shows the values of a start that its user has not typed.
func (r *submitter) hintStartValues(job *sheaf.Job) {
	if slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.SetBy == sheaf.SetByDefault }) {
		r.ui.Hintf("parameters: %s", progress.FormatParameters(job.Parameters))
	}
	if job.ScheduledAt != nil {
		r.ui.Hintf("${schedule.…} refer to this start, at %s", sheaf.FormatScheduled(*job.ScheduledAt))
	}
}
