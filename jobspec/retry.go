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

func (w *writer) retry(r sheaf.Retry) {
	w.open("retry", "")
	w.intArg("attempts", r.Attempts, defaultAttempts)
	w.durationArg("delay", r.Delay, defaultDelay)
	w.stringArg("backoff", r.Backoff, sheaf.BackoffExponential)
	w.durationArg("max_delay", r.MaxDelay, defaultMaxDelay(r.Delay))
	w.boolArg("other_node", r.OtherNode, true)
	w.close()
}
