package plan

import (
	"context"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// diffReport is the JSON output of `agent job plan -diff`.
type diffReport struct {
	Job        string         `json:"job"`
	Partitions int            `json:"partitions"`
	Run        int            `json:"run"`        // number of partitions that would run
	Reused     int            `json:"taken_over"` // number of partitions whose outputs would be reused
	Diff       []api.DiffLine `json:"diff"`
}

// diff compares a job with its earlier runs. rerun is as in [Options].
func (p *Planner) diff(ctx context.Context, job *sheaf.Job, rerun string) (r diffReport, warnings []string, err error) {
	r = diffReport{Job: job.Name, Diff: []api.DiffLine{}}
	total, err := p.Client.Diff(ctx, *job, func(line api.DiffLine) error {
		if rerun != "" {
			line = api.DiffLine{First: line.First, Last: line.Last, Reasons: []string{rerun}}
		}
		r.Diff = append(r.Diff, line)
		n := line.Last - line.First + 1
		if line.From != "" {
			r.Reused += n
		} else {
			r.Run += n
		}
		return nil
	})
	r.Partitions = total.Partitions
	return r, total.Warnings, previewError(err)
}

// printDiff shows which partitions of a job would run, and why.
func (p *Planner) printDiff(ctx context.Context, job *sheaf.Job, rerun string) error {
	r, warnings, err := p.diff(ctx, job, rerun)
	if err != nil {
		return err
	}
	p.UI.WarnEscaped(warnings...)
	if ok, err := p.UI.Encode(r, job.Name); ok {
		return err
	}
	p.UI.Printf("job %q would run %s of %s, and reuse the outputs of %d\n",
		job.Name, phrase.Comma(r.Run), phrase.Count(r.Partitions, "partition"), r.Reused)
	for _, line := range r.Diff {
		partitions := sheaf.Ranges{{First: line.First, Last: line.Last}}.String()
		if line.From != "" {
			producers := sheaf.Ranges{{First: line.MadeAs, Last: line.MadeAs + line.Last - line.First}}.String()
			p.UI.Printf("  %s  reused from run %s, partitions %s\n", partitions, line.From, producers)
			continue
		}
		p.UI.Printf("  %s  runs: %s\n", partitions, phrase.Escape(strings.Join(line.Reasons, "; ")))
	}
	return nil
}
