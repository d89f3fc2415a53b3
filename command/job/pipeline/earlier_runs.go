package pipeline

import (
	"context"
	"net/url"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// StopEarlierRuns stops the runs that a killed command has left. The agent must belong to one file alone.
func StopEarlierRuns(ctx context.Context, client *api.Client) error {
	p := &Pipeline{Client: client}
	runs, err := p.allRuns(ctx)
	if err != nil {
		return err
	}
	return p.stopAll(ctx, runs)
}

// allRuns returns the runs of the agent, oldest first.
func (p *Pipeline) allRuns(ctx context.Context) ([]sheaf.RunStub, error) {
	var runs []sheaf.RunStub
	params := url.Values{}
	for {
		page, meta, err := p.Client.Runs(ctx, api.Read{Params: params})
		runs = append(runs, page...)
		if err != nil || meta.NextToken == "" {
			slices.SortStableFunc(runs, func(a, b sheaf.RunStub) int { return a.Submitted.Compare(b.Submitted) })
			return runs, err
		}
		params.Set("next_token", meta.NextToken)
	}
}

// PruneEarlierRuns deletes the earlier runs of the jobs that have just succeeded, and the runs of jobs that the file no longer has. The
// agent keeps those whose outputs are in use. all are the jobs of the file, to which the agent must belong alone.
func (p *Pipeline) PruneEarlierRuns(ctx context.Context, all []*sheaf.Job) error {
	runs, err := p.allRuns(ctx)
	if err != nil {
		return err
	}
	succeeded := map[string]sheaf.RunID{} // of this command, by job
	for _, run := range runs {
		isOwn := slices.ContainsFunc(p.Runs, func(own sheaf.RunStub) bool { return own.ID == run.ID })
		if isOwn && run.Status == sheaf.RunSucceeded {
			succeeded[run.Name] = run.ID
		}
	}
	for _, run := range slices.Backward(runs) {
		superseded := succeeded[run.Name] != "" && succeeded[run.Name] != run.ID
		inFile := slices.ContainsFunc(all, func(job *sheaf.Job) bool { return job.Name == run.Name })
		if inFile && !superseded {
			continue
		}
		err := p.Client.Delete(ctx, string(run.ID))
		if err != nil && sheaf.ClassOf(err) != sheaf.Conflict {
			return err
		}
	}
	return nil
}
