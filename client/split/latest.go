package split

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// resolveLatest returns the results of a job's inputs with latest, by name. The split is the only one of a run to read latest.json.
func resolveLatest(ctx context.Context, job *sheaf.Job, sources source.Config) (results map[string]string, err error) {
	results = map[string]string{}
	for _, in := range job.Inputs {
		if !in.Latest {
			continue
		}
		if results[in.Name], err = sources.Published.Resolve(ctx, in); err != nil {
			return nil, fmt.Errorf("input %q: %w", in.Name, err)
		}
	}
	return results, nil
}
