package command

import (
	"context"
	"maps"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/backfill"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

func standingBackfill(e *env) *cobra.Command {
	var b backfill.Backfill
	var params flagjob.Params
	var each, from, to string
	c := apiCommand(e, "backfill NAME", "Run the missing days of a standing pipeline",
		"Starts the topmost step of each slice that is missing, has failed, or is needed and gone, and waits for the jobs below. "+
			"Without values, it takes every slice that has failed or is blocked. "+
			"It exits with 3 if some are left, and can be repeated.\n\n"+
			"  agent standing backfill report -each day -from 2026-11-01 -to 2026-11-30",
		func(ctx context.Context, client *api.Client, name string) error {
			fixed, err := params.Values()
			switch {
			case err != nil:
			case each+from+to != "":
				b.Request.Slices, err = eachDay(each, from, to, fixed)
			case len(fixed) > 0:
				b.Request.Slices = []sheaf.Params{fixed}
			}
			if err != nil {
				return err
			}
			b.UI, b.Client, b.Job, b.NamespaceFlag = e.ui, client, name, e.conn.NamespaceFlag()
			return b.Run(ctx)
		})
	params.Bind(c)
	c.Flags().StringVar(&each, "each", "", "give the `PARAMETER` each date from -from to -to")
	c.Flags().StringVar(&from, "from", "", "the first `DATE`, such as 2026-11-01")
	c.Flags().StringVar(&to, "to", "", "the last `DATE`")
	c.Flags().BoolVar(&b.Request.Outdated, "outdated", false, "also repeat slices that ran with older code or lookups")
	c.Flags().BoolVar(&b.Forgotten, "forgotten", false, "also run dates that are so old that the cluster may have forgotten them")
	c.Flags().BoolVar(&b.DryRun, "dry-run", false, "list the first starts of each slice, and start nothing")
	return c
}

// eachDay returns the slices in which a parameter has each date of a range.
func eachDay(parameter, from, to string, fixed sheaf.Params) (list []sheaf.Params, _ error) {
	first, fromErr := time.Parse(time.DateOnly, from)
	last, toErr := time.Parse(time.DateOnly, to)
	switch _, isFixed := fixed[parameter]; {
	case parameter == "" || fromErr != nil || toErr != nil:
		return nil, exit.Usagef("a range needs -each and two valid dates\nas in: -each day -from 2026-11-01 -to 2026-11-30")
	case isFixed:
		return nil, exit.Usagef("-each and -param both set %q", parameter)
	case last.Before(first):
		return nil, exit.Usagef("-to %s is before -from %s", to, from)
	case !last.Before(first.AddDate(0, 0, sheaf.MaxSlices)):
		return nil, exit.Usagef("the range has more than %d days", sheaf.MaxSlices)
	}
	for day := first; !day.After(last); day = day.AddDate(0, 0, 1) {
		values := sheaf.Params{parameter: day.Format(time.DateOnly)}
		maps.Copy(values, fixed)
		list = append(list, values)
	}
	return list, nil
}

func standingSkip(e *env) *cobra.Command {
	var params flagjob.Params
	c := apiCommand(e, "skip NAME", "Give up a day of a standing job",
		"Gives up the slice with the values of -param, also in the jobs that wait for it. A start or new data bring it back.",
		func(ctx context.Context, client *api.Client, name string) error {
			values, err := params.Values()
			if err != nil {
				return err
			}
			if len(values) == 0 {
				return exit.Usagef("no slice is named\nadd its values, as in -param day=2026-11-12")
			}
			return client.SkipSlice(ctx, "", name, values)
		})
	params.Bind(c)
	return c
}

// printSlices prints a line for each slice.
func printSlices(ui *output.UI, job sheaf.Standing) {
	for _, s := range job.Slices {
		text := string(s.State)
		switch {
		case s.Reason != "":
			text += ": " + s.Reason
		case s.Outdated:
			text += ", outdated"
		case s.State == sheaf.SliceFailed || s.State == sheaf.SliceRunning:
			text += ", run " + string(s.Run)
		}
		if s.State.IsOpen() {
			text = "not done, " + text
		}
		ui.Println(phrase.Escape(s.Params.String() + " " + text))
	}
}
