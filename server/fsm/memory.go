package fsm

import (
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// largestMemory returns the memory of the largest node that can run a job now, whatever memory it requests; 0 if there is no such node.
func (s *step) largestMemory(job *sheaf.Job) (largest sheaf.Size) {
	anySize := *job
	anySize.Task.Resources.Memory = 0
	for _, n := range s.feasibleNodes(&anySize) {
		largest = max(largest, n.Resources.Memory)
	}
	return largest
}

// nextMemory returns the memory that a run's tasks get when it grows, or 0 if it cannot grow.
func (s *step) nextMemory(r *state.RunTxn) sheaf.Size {
	current, limit := r.Job.Task.Resources.Memory, r.Job.Retry.MaxMemory
	if quota, ok := s.Quota(r.Job.Namespace).Limit[state.Memory]; ok {
		limit = min(limit, sheaf.Size(quota))
	}
	if limit <= current {
		return 0
	}
	if next := min(2*current, limit, s.largestMemory(r.Job)); next > current {
		return next
	}
	return 0
}

// waitsToGrow reports whether an attempt's partition waits for more memory instead of another attempt with the same.
func (s *step) waitsToGrow(r *state.RunTxn, ending attemptEnd) bool {
	f, failed := ending.(*endFailure)
	return failed && f.kind == sheaf.FailMemory && s.nextMemory(r) > 0
}

// growMemory runs the partitions that were killed for memory again with more, and reports whether there are any. No partition may be
// pending or assigned: all executions of a run have the same size.
func (s *step) growMemory(r *state.RunTxn) bool {
	if r.AwaitingMemory == 0 {
		return false
	}
	row := r.Change()
	row.AwaitingMemory = 0
	next := s.nextMemory(r)
	if next == 0 || r.Stopping() {
		return false
	}
	t := r.Table()
	for i := range t.Len() {
		if r.AwaitsMemory(t.Row(i)) {
			r.Succeeded(i)
			t.Transition(i, i, retryable, sheaf.PartitionPending, true)
			s.unsettle(r, oneRow(i))
		}
	}
	r.ForgetMemoryErrors()
	row.SetMemory(next)
	row.Generation++ // so that nodes get the job again; unlike after a retry, the deadline stays
	return true
}

// recountAwaitingMemory updates Run.AwaitingMemory after a retry.
func recountAwaitingMemory(r *state.RunTxn) {
	if r.Job.Retry.MaxMemory == 0 {
		return
	}
	t, n := r.Table(), 0
	for i := range t.Len() {
		if r.AwaitsMemory(t.Row(i)) {
			n++
		}
	}
	r.Change().AwaitingMemory = n
}

// retryMemory sets the memory that a retry names.
func (s *step) retryMemory(r *state.RunTxn, size sheaf.Size) error {
	switch largest := s.largestMemory(r.Job); {
	case r.Spread != nil || r.Share != nil:
		return sheaf.Invalid.New("the memory of a run over several regions cannot be changed").WithField("memory").
			WithHint("submit the job again with more memory")
	case !r.Status.Terminal():
		return sheaf.Conflict.Errorf("run %s is %s, and its memory can be changed only after it has ended", r.ID, r.Status).
			WithField("memory").WithHintf("wait for it, or stop it: agent job stop %s", r.ID)
	case largest > 0 && size > largest:
		return sheaf.Invalid.Errorf("no node has %s of memory (largest: %s)", size.Rounded(), largest.Rounded()).WithField("memory").
			WithHint("request less memory, or add a larger node")
	}
	if err := s.Quota(r.Job.Namespace).CheckTask(r.Job.Namespace, sheaf.Resources{Memory: size}); err != nil {
		return err
	}
	r.Change().SetMemory(size)
	return nil
}
