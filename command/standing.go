package command

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/sheaf"
)

const standingNamespaceHelp = "the job's `NAMESPACE`; SHEAF_NAMESPACE, else default"

// keepStanding has the cluster keep a job with a schedule. With -now it also starts a run and waits for it.
func (e *env) keepStanding(c *cobra.Command, job *sheaf.Job, f *runFlags) error {
	if f.local {
		return usage("-local ends with its run, so nobody could keep the job's schedule\n" +
			"submit it to a cluster, or leave periodic and trigger out")
	}
	if len(f.params.set) > 0 {
		if !f.now {
			return usage("-param sets values for one run, and only -now starts one\nadd -now, or change the default of the parameter")
		}
		if _, err := f.params.apply(job); err != nil {
			return err
		}
	}
	if f.now {
		if err := e.checkRunDir(job, f); err != nil {
			return err
		}
	}
	named := e.apiConfig().Region
	client, err := e.homeOf(c.Context(), job)
	if err != nil {
		return err
	}
	x, err := client.PutStanding(c.Context(), *job)
	if err != nil {
		return err
	}
	if e.apiConfig().Region != named {
		e.warnOfTwin(c.Context(), job)
	}
	if f.now {
		return e.startStanding(c.Context(), client, x, *f)
	}
	e.idle(c, "for a standing job without -now", "detach", "o", "flat", "id", "timeout", "hold", "rerun", "unordered")
	if ok, err := e.shaped(x, x.Name); ok {
		return err
	}
	_, err = fmt.Fprintf(e.out, "%s version %d: %s\n", x.Name, x.Version, nextStart(x))
	scope := e.scopeFlags()
	e.hint("start a run now: agent standing start %s%s · its runs: agent job list %s-filter 'name == %q'", scope, x.Name, scope, x.Name)
	return err
}

// scopeFlags returns the flags with which the next command reaches the same namespace and region, each followed by a space.
func (e *env) scopeFlags() (flags string) {
	outer := api.FromEnvironment()
	if namespace := e.connect.Namespace; namespace != "" && namespace != outer.Namespace {
		flags += "-namespace " + namespace + " "
	}
	if region := e.connect.Region; region != "" && region != outer.Region {
		flags += "-region " + region + " "
	}
	return flags
}

// warnOfTwin warns if the agent's own region also keeps a job that was just submitted to the region that it names.
func (e *env) warnOfTwin(ctx context.Context, job *sheaf.Job) {
	here, err := e.clientIn("")
	if err != nil {
		return
	}
	health, err := here.Health(ctx)
	if err != nil || health.Region == job.Region {
		return
	}
	if _, err := here.Standing(ctx, job.Namespace, job.Name); err == nil {
		e.warn(fmt.Sprintf("region %s also keeps a standing job %q, and both start runs\nagent standing delete -region %s -namespace %s %s",
			health.Region, job.Name, health.Region, job.Namespace, job.Name))
	}
}

// nextStarts returns the next n starts of a schedule after now.
func nextStarts(p *sheaf.Periodic, now time.Time, n int) (list []string) {
	s, err := cron.Parse(p.Cron, p.TimeZone)
	if err != nil {
		return nil // the jobspec was checked
	}
	for range n {
		if now = s.Next(now); now.IsZero() {
			break
		}
		list = append(list, now.Local().Format(startFormat))
	}
	return list
}

// startFormat shows a start with the zone of the reader.
const startFormat = "Mon 2006-01-02 15:04 MST"

// nextStart says when a standing job starts next.
func nextStart(x sheaf.Standing) string {
	switch {
	case x.Paused:
		return "paused"
	case x.Next == nil && len(x.OnChange) > 0:
		return "starts " + startsOn(x)
	case x.Next == nil:
		return "no further start"
	case x.Delayed != "":
		return "next start " + x.Next.Local().Format(startFormat) + ", delayed: " + x.Delayed
	}
	next := "next start " + x.Next.Local().Format(startFormat)
	if on := startsOn(x); on != "" {
		next += ", and " + on
	}
	return next
}

// startStanding starts a run, and waits for it unless -detach is set.
func (e *env) startStanding(ctx context.Context, client *api.Client, x sheaf.Standing, f runFlags) error {
	params, err := f.params.values()
	if err != nil {
		return err
	}
	id := sheaf.RunID(f.id)
	if id == "" {
		id = sheaf.NewRunID(x.Name)
	}
	got, err := e.createRun(ctx, id, func() (api.SubmitReply, error) {
		return client.StartStanding(ctx, x.Namespace, x.Name, api.StandingStart{ID: id, Params: params, Hold: f.hold, Rerun: f.rerun})
	})
	if err != nil {
		return err
	}
	if !got.Created {
		e.hint("run %s exists, so nothing new starts; for a new run, choose another -id", id)
	}
	if run, _, err := client.Run(ctx, string(id), api.Read{}); err == nil { // following the run reports errors
		e.hintStartValues(&run.Job)
	}
	return e.followRun(ctx, client, got, f)
}

// hintStartValues shows the values of a start that its user has not typed.
func (e *env) hintStartValues(job *sheaf.Job) {
	if slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.SetBy == sheaf.SetByDefault }) {
		e.hint("parameters: %s", parametersText(job.Parameters))
	}
	if job.ScheduledAt != nil {
		e.hint("${schedule.…} refer to this start, at %s", sheaf.FormatScheduled(*job.ScheduledAt))
	}
}

// standingCommand makes a command on one standing job.
func (e *env) standingCommand(use, short, long string,
	do func(ctx context.Context, client *api.Client, namespace, name string) (sheaf.Standing, error)) *cobra.Command {
	var namespace string
	c := &cobra.Command{
		Use: use + " NAME", Short: short, Long: long + "\n\n" + exitHelp, Args: args(1, "the job's name"),
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			x, err := do(c.Context(), client, namespace, given[0])
			if err != nil || x.Name == "" {
				return err
			}
			return e.standing(x)
		},
	}
	c.Flags().StringVar(&namespace, "namespace", "", standingNamespaceHelp)
	return c
}

// standing prints a standing job.
func (e *env) standing(x sheaf.Standing) error {
	if ok, err := e.shaped(x, x.Name); ok {
		return err
	}
	schedule := ""
	if x.Cron != "" {
		schedule = ", " + strings.TrimSpace(x.Cron+" "+x.TimeZone)
	}
	fmt.Fprintf(e.out, "%s version %d%s: %s\n", x.Name, x.Version, schedule, nextStart(x))
	if text := watchText(x, time.Now()); text != "" {
		fmt.Fprintln(e.out, text)
	}
	if x.Run != nil {
		fmt.Fprintf(e.out, "latest run: %s %s%s\n", x.Run.ID, statusText(*x.Run), startedText(x.StartedBy))
	}
	if len(x.Unread) > 0 {
		fmt.Fprintf(e.out, "waiting to be read: %s, first that of run %s\n", counted(len(x.Unread), "result"), x.Unread[0])
	}
	for _, s := range x.Skipped {
		fmt.Fprintf(e.out, "skipped %s: %s\n", s.Due.Local().Format("2006-01-02 15:04"), printable(s.Reason))
	}
	if x.Undelivered != "" {
		fmt.Fprintln(e.out, "warning:", printable(x.Undelivered))
	}
	return nil
}

func (e *env) standingStatus() *cobra.Command {
	return e.standingCommand("status", "Show a standing job's next start, latest run and skipped starts", "Shows a standing job.",
		func(ctx context.Context, client *api.Client, namespace, name string) (sheaf.Standing, error) {
			return client.Standing(ctx, namespace, name)
		})
}

func (e *env) standingPause() *cobra.Command {
	return e.standingCommand("pause", "Pause the schedule of a standing job",
		"Starts no runs until the job is resumed. Running ones go on, and starts that are due meanwhile are not made up for.",
		func(ctx context.Context, client *api.Client, namespace, name string) (sheaf.Standing, error) {
			return client.PauseStanding(ctx, namespace, name, true)
		})
}

func (e *env) standingResume() *cobra.Command {
	return e.standingCommand("resume", "Resume the schedule of a standing job", "Continues the schedule with the next start.",
		func(ctx context.Context, client *api.Client, namespace, name string) (sheaf.Standing, error) {
			return client.PauseStanding(ctx, namespace, name, false)
		})
}

func (e *env) standingDelete() *cobra.Command {
	return e.standingCommand("delete", "Delete a standing job", "Deletes a standing job. Its runs stay, and running ones go on.",
		func(ctx context.Context, client *api.Client, namespace, name string) (sheaf.Standing, error) {
			return sheaf.Standing{}, client.DeleteStanding(ctx, namespace, name)
		})
}

func (e *env) standingStart() *cobra.Command {
	var namespace string
	var f runFlags
	c := &cobra.Command{
		Use: "start NAME", Short: "Start a run of a standing job",
		Long: "Starts a run now, independently of the schedule and even if it is paused, and shows its progress.\n\n" + exitHelp,
		Args: args(1, "the job's name"),
		RunE: func(c *cobra.Command, given []string) error {
			f.detach = f.detach || f.hold
			if err := e.checkFlags(c, &f); err != nil {
				return err
			}
			e.connect.Namespace = cmp.Or(namespace, e.connect.Namespace) // the run is followed there
			client, err := e.client()
			if err != nil {
				return err
			}
			x := sheaf.Standing{Namespace: namespace, Name: given[0]}
			if err := e.checkStandingDir(c.Context(), client, x, &f); err != nil {
				return err
			}
			return e.startStanding(c.Context(), client, x, f)
		},
	}
	f.params.bind(c)
	c.Flags().StringVar(&namespace, "namespace", "", standingNamespaceHelp)
	c.Flags().BoolVar(&f.detach, "detach", false, "print the run's ID, and exit")
	c.Flags().BoolVar(&f.hold, "hold", false, "start the run paused; agent job release starts it; implies -detach")
	c.Flags().BoolVar(&f.rerun, "rerun", false, "reuse no outputs of earlier runs")
	c.Flags().StringVar(&f.dir, "o", "", "write the result to this `DIR`")
	c.Flags().StringVar(&f.id, "id", "", "the run's `ID`; repeated starts with the same ID make only one run")
	c.Flags().DurationVar(&f.timeout, "timeout", 0, "stop waiting after this time")
	return c
}

func (e *env) standingList() *cobra.Command {
	var namespace string
	var p pageFlags
	c := &cobra.Command{
		Use: "list", Short: "List standing jobs",
		Long: "Lists the jobs of a namespace that the cluster runs on a schedule, or with -namespace '*', of all namespaces that the token can read.\n\n" +
			exitHelp, Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			e.connect.Namespace = namespace
			return list[sheaf.Standing]{
				namespaced: true,
				page:       &p, heading: []string{"NAMESPACE", "NAME", "SCHEDULE", "NEXT START", "LATEST RUN", "STATUS"},
				read: func(ctx context.Context, client *api.Client) ([]sheaf.Standing, error) {
					return pages(e, p, nil, func(r api.Read) ([]sheaf.Standing, api.Meta, error) {
						return client.AllStanding(ctx, namespace, r)
					})
				},
				id: func(x sheaf.Standing) string { return x.Name },
				row: func(x sheaf.Standing) []string {
					next, run, status := "-", "-", "-"
					if x.Next != nil {
						next = x.Next.Local().Format(time.DateTime)
					}
					switch {
					case x.Paused:
						next = "paused"
					case x.Delayed != "":
						next += " (delayed)"
					}
					if x.Run != nil {
						run, status = string(x.Run.ID), statusText(*x.Run)
					}
					return []string{x.Namespace, x.Name, scheduleOf(x), next, run, status}
				},
			}.run(c.Context(), e)
		},
	}
	c.Flags().StringVar(&namespace, "namespace", "", standingNamespaceHelp)
	p.bind(c)
	return c
}
