package command

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// standingCommand returns a command that reads or changes a standing job, and prints it.
func standingCommand(e *env, use, short, long string,
	call func(ctx context.Context, client *api.Client, name string) (sheaf.Standing, error)) *cobra.Command {
	return apiCommand(e, use, short, long, func(ctx context.Context, client *api.Client, name string) error {
		job, err := call(ctx, client, name)
		if err != nil {
			return err
		}
		return printStanding(e.ui, job)
	})
}

func standingStatus(e *env) *cobra.Command {
	var all bool
	c := standingCommand(e, "status NAME", "Show a standing job's next start, latest run and skipped starts",
		"Shows a standing job, with its slices that are not done.",
		func(ctx context.Context, client *api.Client, name string) (sheaf.Standing, error) {
			if all {
				return client.StandingWithSlices(ctx, "", name)
			}
			return client.Standing(ctx, "", name)
		})
	c.Flags().BoolVar(&all, "all", false, "list the finished slices too")
	return c
}

func standingPause(e *env) *cobra.Command {
	return standingCommand(e, "pause NAME", "Pause the schedule of a standing job",
		"Starts no runs until the job is resumed. Active runs continue, and starts that are due meanwhile are skipped.",
		func(ctx context.Context, client *api.Client, name string) (sheaf.Standing, error) {
			return client.PauseStanding(ctx, "", name, true)
		})
}

func standingResume(e *env) *cobra.Command {
	return standingCommand(e, "resume NAME", "Resume the schedule of a standing job", "Continues the schedule with the next start.",
		func(ctx context.Context, client *api.Client, name string) (sheaf.Standing, error) {
			return client.PauseStanding(ctx, "", name, false)
		})
}

func standingDelete(e *env) *cobra.Command {
	return apiCommand(e, "delete NAME", "Delete a standing job", "Deletes a standing job. Its runs stay, and active ones continue.",
		func(ctx context.Context, client *api.Client, name string) error {
			job, _ := client.Standing(ctx, "", name) // the deletion reports errors
			if err := client.DeleteStanding(ctx, "", name); err != nil {
				return err
			}
			if len(job.Followers) > 0 {
				e.ui.Warnf("these jobs follow %q, and get no more results from it: %s\nchange their inputs, or delete them too",
					name, strings.Join(job.Followers, ", "))
			}
			return nil
		})
}

func standingStart(e *env) *cobra.Command {
	r := newRunner(e)
	c := apiCommand(e, "start NAME", "Start a run of a standing job",
		"Starts a run now, independently of the schedule and even if it is paused, and shows its progress.",
		func(ctx context.Context, client *api.Client, name string) error {
			if r.Dir != "" && !r.Detach {
				stored, err := client.Standing(ctx, "", name)
				if err == nil && stored.Job != nil {
					err = r.CheckResultDir(stored.Job)
				}
				if err != nil {
					return err
				}
			}
			return r.StartStanding(ctx, client, name)
		})
	c.PreRunE = func(c *cobra.Command, _ []string) error { return r.CheckFlags(c) }
	r.Bind(c.Flags())
	r.Builder.Params.Bind(c)
	return c
}

func standingList(e *env) *cobra.Command {
	return list[sheaf.Standing]{
		fetch: func(client *api.Client, ctx context.Context, r api.Read) ([]sheaf.Standing, api.Meta, error) {
			return client.AllStanding(ctx, "", r)
		},
		header: []string{"NAMESPACE", "NAME", "SCHEDULE", "NEXT START", "LATEST RUN", "STATUS"},
		row: func(job sheaf.Standing) []string {
			next, run, status := "-", "-", "-"
			if job.Next != nil {
				next = job.Next.Local().Format(time.DateTime)
			}
			switch {
			case job.Paused:
				next = "paused"
			case job.Delayed != "":
				next += " (delayed)"
			}
			if job.Run != nil {
				run, status = string(job.Run.ID), output.RunStatus(*job.Run)
			}
			if job.Blocked != "" && !job.Paused {
				status = "blocked"
			} else if job.NeedRepair > 0 && status != string(sheaf.RunFailed) {
				status += fmt.Sprintf(", %d not done", job.NeedRepair)
			}
			return []string{job.Namespace, job.Name, describeSchedule(job), next, run, status}
		},
		params:     func(job sheaf.Standing) *sheaf.Params { return cmp.Or(job.Run, new(sheaf.RunStub)).Params },
		id:         func(job sheaf.Standing) string { return job.Name },
		namespaced: true,
	}.command(e, "list", "List standing jobs",
		"Lists the jobs of a namespace that the cluster runs on a schedule, or with -namespace '*', of all namespaces that the "+
			"token can read.")
}

// printStanding prints a standing job.
func printStanding(ui *output.UI, job sheaf.Standing) error {
	if ok, err := ui.Encode(job, job.Name); ok {
		return err
	}
	cronSuffix := ""
	if job.Cron != "" {
		cronSuffix = ", " + strings.TrimSpace(job.Cron+" "+job.TimeZone)
	}
	ui.Printf("%s version %d%s: %s\n", job.Name, job.Version, cronSuffix, output.NextStart(job))
	if job.Blocked != "" && !job.Paused {
		ui.Println("blocked:", phrase.Escape(job.Blocked))
	}
	if line := describeWatch(job, time.Now()); line != "" {
		ui.Println(line)
	}
	if line := output.FixedUploads(job.Job); line != "" {
		ui.Println(line)
	}
	if job.Run != nil {
		ui.Printf("latest run: %s %s%s\n", job.Run.ID, output.RunStatus(*job.Run), describeStartCause(job.StartedBy))
		if job.Run.Params != nil {
			ui.Println("parameters:", phrase.Escape(job.Run.Params.String()))
		}
	}
	if len(job.Unread) > 0 {
		ui.Printf("waiting to be read: %s, first that of run %s\n", phrase.Count(len(job.Unread), "result"), job.Unread[0])
	}
	printSlices(ui, job)
	for _, s := range job.Skipped {
		ui.Printf("skipped %s: %s\n", s.Due.Local().Format("2006-01-02 15:04"), phrase.Escape(s.Reason))
	}
	if job.LostUpload != "" {
		ui.Println("warning: no run can start:", phrase.Escape(job.LostUpload)+"; submit the job again to send its files")
	}
	if job.Undelivered != "" {
		ui.Println("warning:", phrase.Escape(job.Undelivered))
	}
	return nil
}

// describeSchedule describes when a standing job starts: on schedule, when data change, or both.
func describeSchedule(job sheaf.Standing) string {
	var parts []string
	if job.Cron != "" {
		parts = append(parts, job.Cron)
	}
	if trigger := output.Trigger(job); trigger != "" {
		parts = append(parts, trigger)
	}
	return cmp.Or(strings.Join(parts, "; "), "on request")
}

// describeWatch describes the leader's latest poll of a job's inputs.
func describeWatch(job sheaf.Standing, now time.Time) string {
	w := job.Watch
	switch {
	case w == nil || job.Paused:
		return ""
	case w.Looked == nil:
		return "data: not checked yet"
	}
	line := fmt.Sprintf("data: checked at %s, ", w.Looked.Local().Format(time.DateTime))
	switch {
	case w.Problem != "":
		line += phrase.Escape(w.Problem)
	case w.Changed != nil && job.Run != nil && !job.Run.Status.Terminal():
		line += fmt.Sprintf("changed at %s; the next run waits for %s", w.Changed.Local().Format(time.TimeOnly), job.Run.ID)
	case w.Changed != nil:
		line += fmt.Sprintf("changed at %s; the run starts when they settle", w.Changed.Local().Format(time.TimeOnly))
	default:
		line += "no change since the latest start"
	}
	if w.Next != nil && w.Next.After(now) {
		line += fmt.Sprintf("; next check at %s", w.Next.Local().Format(time.TimeOnly))
	}
	return line
}

// describeStartCause describes why a standing job started its latest run.
func describeStartCause(cause *sheaf.StartedBy) string {
	switch {
	case cause == nil:
		return ""
	case cause.Cause == sheaf.CauseCorrection:
		return fmt.Sprintf(", started because the job was changed after %s had failed", cause.Replaces)
	case cause.Cause == sheaf.CauseLoss:
		return fmt.Sprintf(", repeats %s because a result was lost or deleted", cause.Replaces)
	case len(cause.Changed) > 0:
		return ", started by a change of " + strings.Join(cause.Changed, ", ")
	case cause.Cause == sheaf.CauseChange:
		return ", started by a new result"
	case cause.DueMs > 0:
		return ", scheduled for " + time.UnixMilli(cause.DueMs).Local().Format("2006-01-02 15:04")
	}
	return ", started by request"
}
