package tracker

import "github.com/sheaf-run/agent/sheaf"

// RunningAttempts lists the attempts of a run that clients report running, in no order and without backups.
func (t *Tracker) RunningAttempts(run sheaf.RunID) []Attempt {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run]
	if r == nil {
		return nil
	}
	attempts := make([]Attempt, 0, len(r.running))
	for p, x := range r.running {
		attempts = append(attempts, Attempt{int(p), x.attempt, x.node, x.since})
	}
	return attempts
}
