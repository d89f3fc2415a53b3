package pipeline

import (
	"context"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Watch shows the progress of all runs until they have ended. In the command's status they are one run, with the ID of the last.
func (p *Pipeline) Watch(ctx context.Context) ([]sheaf.RunSummary, error) {
	isRerunFlag := func(arg string) bool { return strings.TrimLeft(arg, "-") == "rerun" }
	continuation := "agent " + phrase.ShellJoin(slices.DeleteFunc(slices.Clone(p.UI.Args), isRerunFlag))
	p.Status.Submitted(p.Runs[len(p.Runs)-1].ID, sheaf.PartitionCounts{}, continuation)
	return progress.WatchAll(ctx, p.UI, p.Client, p.Runs, p.IsOwned, p.updateStatus)
}

// Summaries returns the present state of the runs.
func (p *Pipeline) Summaries(ctx context.Context) ([]sheaf.RunSummary, error) {
	runs := make([]sheaf.RunSummary, len(p.Runs))
	for i, run := range p.Runs {
		var err error
		if runs[i], _, err = p.Client.Summary(ctx, string(run.ID), api.Read{}); err != nil {
			return nil, err
		}
	}
	return runs, nil
}

// updateStatus adds up the partitions of all runs. A job counts from the time at which it is split.
func (p *Pipeline) updateStatus(runs []sheaf.RunSummary) {
	var sum sheaf.PartitionCounts
	for _, s := range runs {
		sum.Total += s.Partitions.Total
		sum.Succeeded += s.Partitions.Succeeded
		sum.Reused += s.Partitions.Reused
		sum.Failed += s.Partitions.Failed
		for _, group := range s.Failures {
			p.Status.AddFailure(s.Name + ": " + group.Message)
		}
	}
	p.Status.SetCounts(sum)
}
