package scheduler

import "github.com/sheaf-run/agent/sheaf"

// Largest returns up to limit of a run's large partitions that wait for their first attempt. They are placed alone, before all others. They
// spread over the nodes by number, like other partitions, and each node starts executions in the order in which it got them. So no large
// partition starts when the rest is nearly done. Large partitions that failed or were retracted are placed like any other.
func Largest(large []uint32, limit int, pending func(partition int) bool) (ready sheaf.Ranges) {
	for _, p := range large {
		if limit == 0 {
			break
		}
		if pending(int(p)) {
			ready = ready.Add(int(p))
			limit--
		}
	}
	return ready
}
