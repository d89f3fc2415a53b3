package workload

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// URLFinder asks an agent for the files of partitions. The job's own split finds the files of URLs, so only the agent knows their names.
type URLFinder struct {
	query func(partition int) (api.PartitionInputs, error)
}

// Connect names the run. A target calls it before it submits the job.
func (f *URLFinder) Connect(ctx context.Context, client *api.Client, run sheaf.RunID) {
	ctx = context.WithoutCancel(ctx) // partitions still end after Ctrl-C
	f.query = func(partition int) (api.PartitionInputs, error) {
		return client.PartitionInputs(ctx, string(run), partition, api.Read{})
	}
}

// Find returns the files of a partition. Without an error there is at least one.
func (f *URLFinder) Find(partition int) (api.PartitionInputs, error) {
	inputs, err := f.query(partition)
	if err == nil && len(inputs.Atoms) == 0 {
		err = fmt.Errorf("partition %d has no files", partition)
	}
	return inputs, err
}
