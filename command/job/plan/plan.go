// Package plan shows what a job would do without running it, for `agent job plan` and `agent input preview`.
package plan

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Planner previews jobs through an agent.
type Planner struct {
	UI     *output.UI
	Conn   *connection.Settings // for clients in other regions
	Client *api.Client
}

// report is the JSON output of `agent job plan`.
type report struct {
	Job        string               `json:"job"`
	Partitions int                  `json:"partitions"`
	Reused     int                  `json:"reused"` // of those
	Split      *api.PreviewTotal    `json:"split,omitempty"`
	First      []json.RawMessage    `json:"first,omitempty"` // partitions
	Parameters []sheaf.JobParameter `json:"parameters,omitempty"`
	Placement  api.PlanReply        `json:"placement"`
	Changes    []string             `json:"changes,omitempty"` // to the standing job with this name
}

// Options say what the plan of a job shows.
type Options struct {
	Partitions int    // how many to list
	Diff       bool   // the comparison with earlier runs, and nothing else
	Rerun      string // why the job would reuse nothing, or ""
}

// Plan prints what a job would run and where, with its first partitions.
func (p *Planner) Plan(ctx context.Context, job *sheaf.Job, o Options) (err error) {
	if o.Diff {
		return p.printDiff(ctx, job, o.Rerun)
	}
	r := &report{Job: job.Name, Partitions: job.Count, Parameters: job.Parameters}
	if ListsPartitions(job) {
		if err := p.previewSplit(ctx, job, max(o.Partitions, 1), r); err != nil {
			return err
		}
	}
	if r.Placement, err = p.Client.Plan(ctx, *job); err != nil {
		return err
	}
	if job.Stands() {
		if r.Changes, err = standingChanges(ctx, p.Client, job); err != nil {
			return err
		}
	}
	unpinned := 0 // partitions that may run in any region
	switch {
	case job.Multiregion != nil && job.Split != nil:
		if unpinned, err = p.splitByRegion(ctx, job, r.Placement.Regions); err != nil {
			return err
		}
		r.Partitions = unpinned
		for _, region := range r.Placement.Regions {
			r.Partitions += region.Partitions
		}
	case job.Multiregion == nil && job.Type == sheaf.JobOps:
		r.Partitions = r.Placement.Eligible // one partition on each eligible node
	}
	if job.Reuse && o.Rerun == "" && r.Placement.Eligible > 0 {
		diff, _, err := p.diff(ctx, job, "")
		if r.Reused = diff.Reused; err != nil {
			p.UI.Warnf("cannot tell what would be reused: %s", phrase.WithHint(err))
		}
	}
	if ok, err := p.UI.Encode(r, job.Name); ok {
		if err == nil && r.Placement.Eligible == 0 {
			err = &exit.Error{Code: exit.Unplaced}
		}
		return err
	}

	p.UI.Printf("job %q would run ", job.Name)
	if r.Reused > 0 {
		p.UI.Printf("%s of ", phrase.Comma(r.Partitions-r.Reused))
	}
	p.UI.Printf("%s", phrase.Count(r.Partitions, "partition"))
	if job.Multiregion != nil {
		p.UI.Printf(" over %s", phrase.Count(len(r.Placement.Regions), "region"))
	}
	if r.Reused > 0 {
		p.UI.Printf(", and reuse the outputs of %s", phrase.Comma(r.Reused))
	}
	p.UI.Println()
	p.printSchedule(job, r.Changes)
	p.printParameters(job.Parameters)
	if job.Multiregion != nil {
		return p.printRegions(r.Placement, unpinned)
	}
	if err := p.printSplit(job, r); err != nil {
		return err
	}
	AdviseUpload(p.UI, job, r.Placement)
	if err := CheckPlacement(r.Placement); err != nil {
		return err
	}
	p.UI.WarnEscaped(r.Placement.Warnings...)
	p.UI.Advise(r.Placement.Remedies)
	for _, id := range r.Placement.Reads {
		p.UI.Printf("it reads the result of run %s\n", id)
	}
	p.UI.Printf("%s can run it\n", phrase.Count(r.Placement.Eligible, "node"))
	for _, reason := range r.Placement.Obstacles {
		p.UI.Println("  excluded:", formatObstacle(reason))
	}
	return nil
}

// ListsPartitions reports whether the plan of a job includes its first partitions.
func ListsPartitions(job *sheaf.Job) bool {
	return job.Multiregion == nil && (len(job.Inputs) > 0 || job.Split.Columns() != nil)
}

// previewSplit adds the totals of the split and its first n partitions to a report.
func (p *Planner) previewSplit(ctx context.Context, job *sheaf.Job, n int, r *report) error {
	sample, rowCount := firstRows(job, n)
	req := api.PreviewRequest{Job: *sample, Limit: n, Brief: !p.UI.JSON && p.UI.Template == ""}
	total, err := p.Client.Preview(ctx, req, func(raw json.RawMessage) error {
		r.First = append(r.First, raw)
		return nil
	})
	total.Partitions = cmp.Or(rowCount, total.Partitions)
	r.Partitions, r.Split = total.Partitions, &total
	return previewError(err)
}

func (p *Planner) printSplit(job *sheaf.Job, r *report) error {
	s, inputs := r.Split, phrase.Count(len(job.Inputs), "input")
	switch {
	case s == nil:
		return nil
	case job.Split == nil:
		p.UI.Printf("  without a split, each of them gets all files of %s\n", inputs)
		return nil
	case job.Split.Columns() == nil:
		defer p.UI.WarnEscaped(s.Warnings...)
		p.UI.Printf("  %s of %s listed, %s in all", phrase.Count(s.Atoms, "atom"), phrase.Comma(s.Listed), phrase.Bytes(s.Bytes))
		if s.Partitions > 0 && s.Bytes > 0 {
			p.UI.Printf("; partitions of %s to %s, the largest %.1f times the mean", phrase.Bytes(s.SmallestBytes),
				phrase.Bytes(s.LargestBytes), float64(s.LargestBytes)*float64(s.Partitions)/float64(s.Bytes))
		}
		p.UI.Println()
	case len(job.Inputs) > len(job.Broadcasts()):
		p.UI.Printf("  each of them gets all files of %s\n", inputs)
	}
	for _, in := range job.Broadcasts() {
		p.UI.Printf("  each of them gets all files of broadcast input %q at %s\n", in.Name, in.Mount)
	}
	for _, raw := range r.First {
		if err := p.printPartition(" ", raw, job.Split); err != nil {
			return err
		}
	}
	return nil
}

// CheckPlacement returns an error with the reasons if no node can run a job.
func CheckPlacement(placement api.PlanReply) error {
	if placement.Eligible > 0 {
		return nil
	}
	message := "the job cannot be placed"
	for _, reason := range placement.Obstacles {
		message += "\n  " + formatObstacle(reason)
	}
	return &exit.Error{Code: exit.Unplaced, Msg: message}
}

// LocalInput returns the path of the first input that nodes are to read themselves, and that this machine has; or "".
func LocalInput(job *sheaf.Job) string {
	for _, in := range job.Inputs {
		if in.Upload || in.Region != "" || !strings.HasPrefix(in.Source, "file:") {
			continue
		}
		path := upload.LocalPath(in.Source)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// AdviseUpload warns if no node can run a job, and sending an input from this machine may help.
func AdviseUpload(ui *output.UI, job *sheaf.Job, placement api.PlanReply) {
	lacksInput := slices.ContainsFunc(placement.Obstacles, func(r api.Reason) bool { return r.LacksInput })
	if path := LocalInput(job); path != "" && lacksInput && placement.Eligible == 0 {
		ui.Warnf("no node can read the inputs of job %q, such as %q\nto send them from this machine, add -on cluster", job.Name, path)
	}
}

// formatObstacle formats a reason with the number of nodes that it applies to.
func formatObstacle(r api.Reason) string {
	if r.Nodes == 0 {
		return phrase.Escape(r.What)
	}
	return phrase.Count(r.Nodes, "node") + ": " + phrase.Escape(r.What)
}

// printParameters prints the parameters of a job, with the values or defaults that a start would use.
func (p *Planner) printParameters(list []sheaf.JobParameter) {
	for _, param := range list {
		value, suffix := "", ""
		switch {
		case param.Value != nil:
			value = *param.Value
		case param.Default != nil:
			value, suffix = *param.Default, " by default"
		}
		line := fmt.Sprintf("  parameter %s is %q%s", param.Name, value, suffix)
		if param.From != "" && param.Value == nil {
			line = fmt.Sprintf("  parameter %s comes from input %q", param.Name, param.From)
		}
		if param.Description != "" {
			line += ": " + phrase.Escape(param.Description)
		}
		p.UI.Println(line)
	}
}

// firstRows returns a job with only the first n rows of its table, and the number of all rows; 0 if it has no table.
func firstRows(job *sheaf.Job, n int) (*sheaf.Job, int) {
	if job.Split == nil || job.Split.Rows == nil {
		return job, 0
	}
	sample, split, table := *job, *job.Split, *job.Split.Rows
	table.Values, table.Packed, table.Count = nil, nil, 0
	for row := range job.Split.Rows.All() {
		table.Values = append(table.Values, row)
		if len(table.Values) >= n {
			break
		}
	}
	split.Rows = &table
	sample.Split = &split
	return &sample, job.Split.Rows.Len()
}
