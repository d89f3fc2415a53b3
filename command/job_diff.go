package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// planDiff is the JSON output of `agent job plan -diff`.
type planDiff struct {
	Job        string         `json:"job"`
	Partitions int            `json:"partitions"`
	Run        int            `json:"run"`        // number of partitions that would run
	TakenOver  int            `json:"taken_over"` // number of partitions whose outputs would be reused
	Diff       []api.DiffLine `json:"diff"`
}

// planDiff shows which partitions of a job would run, and why.
func (e *env) planDiff(ctx context.Context, client *api.Client, job *sheaf.Job) error {
	p := planDiff{Job: job.Name, Diff: []api.DiffLine{}}
	total, err := client.Diff(ctx, *job, func(l api.DiffLine) error {
		p.Diff = append(p.Diff, l)
		if n := l.Last - l.First + 1; l.From != "" {
			p.TakenOver += n
		} else {
			p.Run += n
		}
		return nil
	})
	if err != nil {
		return previewError(err)
	}
	p.Partitions = total.Partitions
	if ok, err := e.shaped(p, job.Name); ok {
		return err
	}
	fmt.Fprintf(e.out, "job %q would run %s of %s, and reuse the outputs of %d\n",
		job.Name, humanize.Comma(int64(p.Run)), counted(p.Partitions, "partition"), p.TakenOver)
	for _, l := range p.Diff {
		which := sheaf.Ranges{{First: l.First, Last: l.Last}}.String()
		if l.From != "" {
			as := sheaf.Ranges{{First: l.MadeAs, Last: l.MadeAs + l.Last - l.First}}.String()
			fmt.Fprintf(e.out, "  %s  reused from run %s, partitions %s\n", which, l.From, as)
			continue
		}
		fmt.Fprintf(e.out, "  %s  runs: %s\n", which, printable(strings.Join(l.Reasons, "; ")))
	}
	return nil
}
