package command

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

func newestFirst(a, b sheaf.RunStub) int { return b.Submitted.Compare(a.Submitted) }

// runRow returns the cells of a run: its ID, the status, its counts of partitions, and the extra ones.
func runRow(r sheaf.RunStub, status string, extra ...string) []string {
	p := r.Partitions
	return append([]string{string(r.ID), status, strconv.Itoa(output.Done(p)), strconv.Itoa(p.Total), strconv.Itoa(p.Failed)}, extra...)
}

func jobList(e *env) *cobra.Command {
	var shares bool
	c := list[sheaf.RunStub]{
		fetch: func(client *api.Client, ctx context.Context, read api.Read) ([]sheaf.RunStub, api.Meta, error) {
			if shares {
				read.Params.Set("shares", "true")
			}
			return client.Runs(ctx, read)
		},
		header: []string{"ID", "STATUS", "DONE", "OF", "FAILED", "SUBMITTED"},
		row: func(r sheaf.RunStub) []string {
			return runRow(r, output.RunStatus(r), output.Duration(time.Since(r.Submitted))+" ago")
		},
		id:         func(r sheaf.RunStub) string { return string(r.ID) },
		namespaced: true,
		namespace:  func(r sheaf.RunStub) string { return r.Namespace },
		params:     func(r sheaf.RunStub) *sheaf.Params { return r.Params },
		home:       func(r sheaf.RunStub) string { return r.Home },
		order:      newestFirst,
		emptyHint:  "no runs yet; start one: agent job run FILE",
	}.command(e, "list", "List runs", "Lists runs, newest first; with -json, -t, -q or -per-page, in the order of their IDs.\n"+
		"Without an agent it lists your commands of `agent run`, from all machines that share your home directory.")
	c.Flags().BoolVar(&shares, "shares", false, "also list the work that this region does for runs of other regions")
	return c
}

func jobHistory(e *env) *cobra.Command {
	var page pageFlags
	c := apiCommand(e, "history NAME", "List the runs of a job, newest first",
		"Lists the runs of a job, newest first. Deleted runs are not included.",
		func(ctx context.Context, client *api.Client, name string) error {
			if err := sheaf.CheckName("job", name); err != nil {
				return err
			}
			runs, err := runPager(ctx, client, page, url.Values{"name": {name}}).all(e.ui)
			switch {
			case err != nil:
				return err
			case len(runs) > 0 || e.ui.Structured():
			case page.filter != "":
				return exit.Usagef("no run of job %q matches -filter %s", name, phrase.ShellQuote(page.filter))
			default:
				return sheaf.NotFound.Errorf("there are no runs of job %q", name).WithField("job").
					WithHint("`agent job list` lists the runs")
			}
			slices.SortStableFunc(runs, newestFirst)
			rows := [][]string{{"ID", "STATUS", "DONE", "OF", "FAILED", "SUBMITTED", "TOOK", "ERROR"}}
			for _, r := range runs {
				elapsed := ""
				if r.Ended != nil {
					elapsed = output.Took(r, *r.Ended)
				}
				rows = append(rows, runRow(r, string(r.Status), r.Submitted.Local().Format(time.DateTime), elapsed, r.Error))
			}
			rows = withParams(rows, slices.Index(rows[0], "ERROR"), func(i int) *sheaf.Params { return runs[i].Params })
			return e.ui.ResultTable(runs, rows, output.RunIDs(runs)...)
		})
	page.bind(c)
	return c
}
