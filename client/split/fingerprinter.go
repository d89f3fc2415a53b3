package split

import (
	"context"
	"net/url"
	"slices"

	"github.com/sheaf-run/agent/client/nodefiles"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Fingerprinter returns the fingerprinter of a job on this node.
func Fingerprinter(ctx context.Context, job *sheaf.Job, sources source.Config) (*shard.Fingerprinter, error) {
	f := shard.NewFingerprinter(withOriginalSources(job, sources))
	if job.Task.Driver == "exec" {
		c, err := nodefiles.Task{Task: &job.Task, Sources: sources}.ReadCommand(ctx)
		if err != nil {
			return nil, err
		}
		f.Programs = c.Digest
		f.ProgramsReadIndex = c.ReadsIndex
		f.ProgramsModifiedMs = max(c.ProgramChangedMs, c.ArgumentsChangedMs)
	}
	if !job.ByTime {
		f.UseVersions(job, !sources.Stamping.NoOldStamps)
	}
	return f, nil
}

// withOriginalSources returns a job whose local inputs have the paths that earlier runs had.
func withOriginalSources(job *sheaf.Job, sources source.Config) *sheaf.Job {
	if sources.OriginalPath == nil {
		return job
	}
	original := *job
	original.Inputs = slices.Clone(job.Inputs)
	for i, in := range job.Inputs {
		if u, err := url.Parse(in.Source); err == nil && u.Scheme == "file" && sources.OriginalPath(u.Path) != u.Path {
			original.Inputs[i].Source = sheaf.FileURL(sources.OriginalPath(u.Path))
		}
	}
	return &original
}
