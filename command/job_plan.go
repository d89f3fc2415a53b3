package command

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// plan is the JSON output of `agent job plan`.
type plan struct {
	Job        string               `json:"job"`
	Partitions int                  `json:"partitions"`
	Split      *api.PreviewTotal    `json:"split,omitempty"`
	First      []json.RawMessage    `json:"first,omitempty"` // partitions
	Parameters []sheaf.JobParameter `json:"parameters,omitempty"`
	Placement  api.PlanReply        `json:"placement"`
	Changes    []string             `json:"changes,omitempty"` // of the standing job with this name
}

func (e *env) jobPlan() *cobra.Command {
	var vars variables
	var params paramFlags
	var n int
	var diff bool
	c := &cobra.Command{
		Use: "plan FILE", Short: "Show what a job would run",
		Long: "Shows a job's number of partitions, their sizes, the first of them, and everything that would delay the job.\n" +
			"For a job over several regions, it shows what each of them would run, and why one would get nothing.\n" +
			"If no agent answers, the plan is for this machine.\n\n" + exitHelp,
		Args: args(1, "one file"),
		RunE: func(c *cobra.Command, given []string) error {
			job, err := e.load(c.Context(), given[0], vars)
			if err != nil {
				return err
			}
			e.warnAboutJob(job, false, params)
			if n < 1 {
				e.idle(c, "with a value below 1", "partitions")
			}
			if job.Multiregion != nil || len(job.Inputs) == 0 && job.Split.Columns() == nil {
				e.idle(c, "on this job: the plan lists no partitions", "partitions")
			}
			e.checkNamespace(c, job)
			if job, err = params.apply(job); err != nil {
				return err
			}
			if diff && !job.Splits() {
				return usage("-diff compares the inputs with those of earlier runs, but the job has neither a split nor reuse")
			}
			if diff {
				e.idle(c, "with -diff", "partitions")
				return e.reachOrLocal(c.Context(), job, func(ctx context.Context, client *api.Client) error {
					return e.planDiff(ctx, client, job)
				})
			}
			return e.reachOrLocal(c.Context(), job, func(ctx context.Context, client *api.Client) error {
				return e.plan(ctx, client, job, n)
			})
		},
	}
	vars.bind(c)
	params.bind(c)
	c.Flags().IntVar(&n, "partitions", 5, "show `N` partitions")
	c.Flags().BoolVar(&diff, "diff", false,
		"show which partitions would run, with the reasons, and which would be reused from earlier runs")
	return c
}

// warnings prints the servers' warnings.
func (e *env) warnings(p api.PlanReply) {
	for _, w := range p.Warnings {
		e.warn(printable(w))
	}
}

func (e *env) plan(ctx context.Context, client *api.Client, job *sheaf.Job, n int) error {
	if job.Multiregion != nil {
		return e.planRegions(ctx, client, job)
	}
	p := plan{Job: job.Name, Partitions: job.Count, Parameters: job.Parameters}
	if len(job.Inputs) > 0 || job.Split.Columns() != nil {
		shown, rows := firstRows(job, max(n, 1))
		total, err := client.Preview(ctx, api.PreviewRequest{Job: *shown, Limit: max(n, 1), Brief: !e.json && e.template == ""},
			func(raw json.RawMessage) error {
				p.First = append(p.First, raw)
				return nil
			})
		if err != nil {
			return previewError(err)
		}
		if rows > 0 {
			total.Partitions = rows
		}
		p.Partitions, p.Split = total.Partitions, &total
	}
	var err error
	if p.Placement, err = client.Plan(ctx, *job); err != nil {
		return err
	}
	if job.Stands() {
		if p.Changes, err = standingChanges(ctx, client, job); err != nil {
			return err
		}
	}
	if job.Type == sheaf.JobOps {
		p.Partitions = p.Placement.Eligible // one partition on each eligible node
	}
	if ok, err := e.shaped(p, job.Name); ok {
		if err == nil && p.Placement.Eligible == 0 {
			err = &outcome{code: ExitUnplaced}
		}
		return err
	}
	fmt.Fprintf(e.out, "job %q would run %s\n", job.Name, counted(p.Partitions, "partition"))
	e.planStarts(job, p.Changes)
	e.planParameters(job.Parameters)
	if s := p.Split; s != nil && job.Split == nil {
		fmt.Fprintf(e.out, "  without a split, each of them gets all files of %s\n", counted(len(job.Inputs), "input"))
	} else if job.Split.Columns() != nil {
		if len(job.Inputs) > 0 {
			fmt.Fprintf(e.out, "  each of them gets all files of %s\n", counted(len(job.Inputs), "input"))
		}
		if err := p.printFirst(e, job); err != nil {
			return err
		}
	} else if s != nil {
		fmt.Fprintf(e.out, "  %s of %s listed, %s in all",
			counted(int(s.Atoms), "atom"), humanize.Comma(s.Listed), humanize.IBytes(uint64(s.Bytes)))
		if s.Partitions > 0 && s.Bytes > 0 {
			fmt.Fprintf(e.out, "; partitions of %s to %s, the largest %.1f times the mean",
				humanize.IBytes(uint64(s.SmallestBytes)), humanize.IBytes(uint64(s.LargestBytes)),
				float64(s.LargestBytes)*float64(s.Partitions)/float64(s.Bytes))
		}
		fmt.Fprintln(e.out)
		if err := p.printFirst(e, job); err != nil {
			return err
		}
		for _, w := range s.Warnings {
			e.warn(printable(w))
		}
	}
	if p.Placement.Eligible == 0 {
		return unplaced(p.Placement)
	}
	e.warnings(p.Placement)
	for _, id := range p.Placement.Reads {
		fmt.Fprintf(e.out, "it reads the result of run %s\n", id)
	}
	fmt.Fprintf(e.out, "%s can run it\n", counted(p.Placement.Eligible, "node"))
	for _, r := range p.Placement.Obstacles {
		fmt.Fprintln(e.out, "  excluded: "+obstacle(r))
	}
	return nil
}

// printFirst prints the first partitions.
func (p plan) printFirst(e *env, job *sheaf.Job) error {
	for _, raw := range p.First {
		var line shardLine
		if err := json.Unmarshal(raw, &line); err != nil {
			return fmt.Errorf("read partition: %w", err)
		}
		fmt.Fprintln(e.out, " "+line.text(job.Split))
	}
	return nil
}

// firstRows returns a job with only the first n rows of its table, and the number of all rows; 0 if it has no table.
func firstRows(job *sheaf.Job, n int) (*sheaf.Job, int) {
	if job.Split == nil || job.Split.Rows == nil {
		return job, 0
	}
	is, split, table := *job, *job.Split, *job.Split.Rows
	table.Values, table.Packed, table.Count = nil, nil, 0
	for row := range job.Split.Rows.All() {
		if table.Values = append(table.Values, row); len(table.Values) >= n {
			break
		}
	}
	split.Rows, is.Split = &table, &split
	return &is, job.Split.Rows.Len()
}
