package state

import (
	"slices"

	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// SetMemory changes the memory of each task of a writable run.
func (r *Run) SetMemory(size sheaf.Size) {
	job := *r.Job // earlier snapshots share it
	job.Task.Resources.Memory = size
	job.Task.Resources.State("memory")
	r.Job, r.Memory = &job, size
}

// AwaitsMemory reports whether a partition was killed for memory and may run again with more, so that its failure is not final.
func (r *Run) AwaitsMemory(row table.Row) bool {
	return row.State == sheaf.PartitionFailed && row.Failure == sheaf.FailMemory && r.Job.Retry.MaxMemory > r.Job.Task.Resources.Memory &&
		r.Status == sheaf.RunRunning && !r.Stopping()
}

// ForgetMemoryErrors drops the groups of memory failures, including the partitions that a full group only counts.
func (r *RunTxn) ForgetMemoryErrors() {
	if r.Errors != nil {
		log := r.writableErrors()
		log.Groups = slices.DeleteFunc(log.Groups, func(e ErrorEntry) bool { return e.Kind == sheaf.FailMemory && e.Key != otherCauses })
	}
}

// Usage sums up the last attempts of the partitions that have succeeded or failed. It reads all of them, and returns nil if there is none.
func (r *Run) Usage() *sheaf.Usage {
	if r.Partitions == nil {
		return nil
	}
	resources := r.Job.Task.Resources
	u := sheaf.Usage{Memory: resources.Limits().Memory, MaxMemory: r.Job.Retry.MaxMemory, MemoryChanged: r.Memory > 0,
		Cores: resources.Cores}
	for _, state := range []sheaf.PartitionState{sheaf.PartitionSucceeded, sheaf.PartitionFailed} {
		for i, row := range r.Partitions.In(state) {
			u.Partitions++
			u.CPUMs += int64(row.CPUMs)
			u.DurationMs += int64(row.DurationMs)
			if peak := int64(row.PeakKiB) << 10; peak > u.PeakMem {
				u.PeakMem, u.PeakPartition = peak, i
			}
			if row.Failure == sheaf.FailMemory {
				u.Killed++
			}
		}
	}
	if u.Partitions == 0 {
		return nil
	}
	// Quotas, operators and earlier versions keep the default as a limit. Only a partition that was killed at that size shows it.
	wasLimited := u.Killed > 0 && u.PeakMem < 2*int64(resources.Memory)
	if resources.IsUnstated("memory") && !wasLimited {
		u.Memory = 0
	}
	return &u
}
