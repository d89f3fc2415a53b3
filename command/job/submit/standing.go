package submit

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// SubmitStanding stores a standing job in the cluster. With -now it also starts a run and follows it.
func (r *Submitter) SubmitStanding(c *cobra.Command, job *sheaf.Job) error {
	if r.Local {
		return exit.Usagef("-local ends with its run, so nobody could keep the job's schedule\n" +
			"submit it to a cluster, or leave periodic, trigger and on_request out")
	}
	if len(r.Builder.Params.Assignments) > 0 || r.Now {
		if !r.Now {
			return exit.Usagef("-param sets values for one run, and only -now starts one\nadd -now, or change the default of the parameter")
		}
		if _, err := r.Builder.Params.Apply(job); err != nil {
			return err
		}
	}
	if r.Now {
		if err := r.CheckResultDir(job); err != nil {
			return err
		}
	}
	selectedRegion := r.Conn.Config().Region
	client, err := r.Conn.HomeClient(c.Context(), job)
	if err != nil {
		return err
	}
	if err := r.Upload(c.Context(), client, job); err != nil {
		return err
	}
	if listsDirectory(job) {
		reply, _ := client.CheckStanding(c.Context(), job) // storing it reports errors
		r.UI.WarnEscaped(reply.Warnings...)
	}
	standing, err := client.PutStanding(c.Context(), *job)
	if err != nil {
		return err
	}
	if r.Conn.Config().Region != selectedRegion {
		r.warnDuplicateStanding(c.Context(), job)
	}
	r.warnUploads(job)
	r.hintMatches(standing)
	if r.Now {
		return r.StartStanding(c.Context(), client, standing)
	}
	warnStoredLimit(c.Context(), r.UI, client, standing.Namespace)
	ignored.Standing.Warn(r.UI, c)
	if ok, err := r.UI.Encode(standing, standing.Name); ok {
		return err
	}
	_, err = fmt.Fprintf(r.UI.Stdout, "%s version %d: %s\n", standing.Name, standing.Version, output.NextStart(standing))
	scope := r.Conn.NamespaceFlag()
	r.UI.Hintf("start a run now: %s · its runs: agent job list %s-filter 'name == %q'",
		r.StartCommand(job), scope, standing.Name)
	return err
}

// hintMatches says which inputs of a stored job are matched by day.
func (r *Submitter) hintMatches(job sheaf.Standing) {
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
func (r *Submitter) StartCommand(job *sheaf.Job) string {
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
func (r *Submitter) warnDuplicateStanding(ctx context.Context, job *sheaf.Job) {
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
func (r *Submitter) StartStanding(ctx context.Context, client *api.Client, standing sheaf.Standing) error {
	params, err := r.Builder.Params.Values()
	if err != nil {
		return err
	}
	id := r.runID(standing.Name)
	reply, err := r.createRun(ctx, id, func() (api.SubmitReply, error) {
		return client.StartStanding(ctx, standing.Namespace, standing.Name,
			api.StandingStart{ID: id, Params: params, Hold: r.Hold, Rerun: r.rerun})
	})
	if err != nil {
		return err
	}
	if !reply.Created {
		r.UI.Hintf("run %s exists, so nothing new starts; for a new run, choose another -id", id)
	}
	run, _, err := client.Run(ctx, string(id), api.Read{})
	if err == nil { // follow reports errors
		r.hintStartValues(&run.Job)
		if !r.Now {
			r.warnUploads(&run.Job)
		}
	}
	return r.follow(ctx, client, reply)
}

// warnUploads warns if a standing job has uploads.
func (r *Submitter) warnUploads(job *sheaf.Job) {
	if warning := output.FixedUploads(job); warning != "" {
		r.UI.Warn(warning)
	}
}

// hintStartValues shows the values of a start that its user has not typed.
func (r *Submitter) hintStartValues(job *sheaf.Job) {
	if slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.SetBy == sheaf.SetByDefault }) {
		r.UI.Hintf("parameters: %s", progress.FormatParameters(job.Parameters))
	}
	if job.ScheduledAt != nil {
		r.UI.Hintf("${schedule.…} refer to this start, at %s", sheaf.FormatScheduled(*job.ScheduledAt))
	}
}

// warnStoredLimit warns if the namespace of a standing job has reached its limit of stored bytes. Older servers have no quotas, and a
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
