package shard

import (
	"github.com/sheaf-run/agent/sheaf"
)

// CommonInputs returns the inputs that are not broadcast, but of which several partitions may get the same files. A worker may keep what
// it has read from them.
func CommonInputs(job *sheaf.Job) []sheaf.Input {
	if s := job.Split; s != nil && s.Columns() == nil && s.Combine == nil {
		return nil
	}
	return job.WithoutBroadcasts().Inputs
}
