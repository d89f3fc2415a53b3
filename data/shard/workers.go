package shard

import (
	"fmt"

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

// WorkerWarnings reports an input that every partition gets whole, and that a worker does not find at its start.
func WorkerWarnings(job *sheaf.Job) []string {
	inputs := CommonInputs(job)
	if job.Task.Worker == nil || job.Task.Workspace != nil || len(inputs) == 0 || job.Split != nil && job.Split.Combine != nil {
		return nil
	}
	return []string{fmt.Sprintf("input %q is empty while a worker starts, and arrives with each request; "+
		"to load it at the start, set broadcast = true", inputs[0].Name)}
}
