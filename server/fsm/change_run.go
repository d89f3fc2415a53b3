package fsm

import (
	"github.com/sheaf-run/agent/sheaf"
)

// changeRun changes how a run is scheduled. Its current executions continue.
func (s *step) changeRun(c *ChangeRun) error {
	r := s.Run(sheaf.RunID(c.Run))
	switch {
	case r == nil:
		return s.runNotFound(c.Run)
	case r.Status.Terminal():
		return sheaf.Conflict.Errorf("run %s is over: %s", c.Run, r.Status).WithHint("only an unfinished run can be changed")
	case c.Held != nil && !*c.Held && r.Adjustments.Locked && !c.Management:
		return sheaf.Denied.Errorf("run %s was held with a management token, and only such a token can release it", c.Run).
			WithField("held").WithHint("ask an administrator")
	case c.Priority != nil && (*c.Priority < 1 || *c.Priority > 100):
		return sheaf.Invalid.Errorf("priority is %d", *c.Priority).WithField("priority").WithLimit("1 to 100")
	case c.Parallelism != nil && *c.Parallelism > sheaf.MaxPartitions:
		return sheaf.Invalid.Errorf("parallelism is %d", *c.Parallelism).WithField("parallelism").
			WithLimitf("0 (no limit) to %d", sheaf.MaxPartitions)
	}
	adjustments := r.Adjustments
	if c.Held != nil {
		adjustments.Paused = *c.Held
		adjustments.Locked = *c.Held && (c.Management || adjustments.Locked)
	}
	if c.Priority != nil {
		adjustments.Priority = int(*c.Priority)
	}
	if c.Parallelism != nil {
		n := int(*c.Parallelism)
		adjustments.Parallelism = &n
	}
	r.Change().Adjustments = adjustments
	s.reply.Status = r.Status
	return nil
}
