package fsm

import (
	"encoding/json"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// repeatStart makes a manual start idempotent if its run exists. It is the same start if it has the same job and values.
func (s *step) repeatStart(old *state.Run, c *StartStanding) error {
	job := new(sheaf.Job)
	if err := json.Unmarshal(c.JobJson, job); err != nil {
		return sheaf.Invalid.New("the job cannot be read").WithCause(err).WithField("job")
	}
	if !old.Standing.Repeats(old.Job, c.Namespace, c.Name, job.GivenParameters()) {
		return sheaf.AnotherStart(old.ID)
	}
	s.reply.Existing, s.reply.Status = true, old.Status
	return nil
}
