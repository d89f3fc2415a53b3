package jobspec

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// retry reads the retry block.
func (b *block) retry(r *sheaf.Retry) {
	b.intArg("attempts", &r.Attempts)
	b.durationArg("delay", &r.Delay)
	b.stringArg("backoff", &r.Backoff)
	b.durationArg("max_delay", &r.MaxDelay)
	b.boolArg("other_node", &r.OtherNode)
	b.sizeArg("max_memory", mebibyte, &r.MaxMemory)
	b.reportUnknown()
}

func (c *checker) retry(r *sheaf.Retry) {
	c.intValue("retry.attempts", "attempts", r.Attempts)
	c.duration("retry.delay", "delay", r.Delay, 0, MaxDelay)
	c.oneOf("retry.backoff", "backoff", r.Backoff, sheaf.BackoffExponential, sheaf.BackoffConstant)
	c.duration("retry.max_delay", "max_delay", r.MaxDelay, 0, MaxDelay)
	if r.Delay > r.MaxDelay && r.MaxDelay >= 0 {
		c.fail("retry.max_delay", fmt.Sprintf("max_delay %s is below delay %s", r.MaxDelay, r.Delay), "", "raise max_delay, or lower delay")
	}
}

// maxMemory checks that the memory of a job's task can grow.
func (c *checker) maxMemory(j *sheaf.Job) {
	const path = "retry.max_memory"
	limit, resources := j.Retry.MaxMemory, j.Task.Resources
	switch {
	case limit == 0:
	case limit < resources.Memory:
		c.fail(path, fmt.Sprintf("the maximum of %s is below the task's memory of %s", limit, resources.Memory), "",
			"raise the maximum, or start with less memory")
	case resources.Limits().Memory == 0:
		c.fail(path, "the task's memory is unlimited, so it cannot grow", "", `remove "memory" from unlimited`)
	case j.Multiregion != nil:
		c.fail(path, "memory cannot grow in a run over several regions", "", "set the memory that the largest partition needs instead")
	case j.Type == sheaf.JobOps:
		c.fail(path, `memory cannot grow in a job of type "ops"`, "", "set the memory that the task needs on any node instead")
	default:
		c.size(path, "max_memory", limit)
	}
}

const memoryPath = "task.resources.memory"

// CheckMemory returns an error unless a task may have that much memory.
func CheckMemory(size sheaf.Size) error {
	if allowed := sizeRangeFor(memoryPath); size < allowed.min || size > allowed.max {
		return sheaf.Invalid.Errorf("memory is %s", size).WithField("memory").WithLimit(allowed.String()).
			WithHint("write a size of " + allowed.String())
	}
	return nil
}

func (w *writer) retry(r sheaf.Retry) {
	w.open("retry", "")
	w.intArg("attempts", r.Attempts, defaultAttempts)
	w.durationArg("delay", r.Delay, defaultDelay)
	w.stringArg("backoff", r.Backoff, sheaf.BackoffExponential)
	w.durationArg("max_delay", r.MaxDelay, defaultMaxDelay(r.Delay))
	w.boolArg("other_node", r.OtherNode, true)
	w.sizeArg("max_memory", r.MaxMemory, 0)
	w.close()
}
