package state

import "github.com/sheaf-run/agent/sheaf"

// Operator holds the settings of the servers themselves.
type Operator struct {
	Modified  uint64          `json:"modified"` // index of the entry that set it; 0 if none has
	Autopilot sheaf.Autopilot `json:"autopilot"`
}

// Operator returns the settings of the servers, or the defaults if nobody has changed them.
func (v *view) Operator() Operator { return v.meta.operator() }

// SetOperator changes the settings of the servers.
func (t *Txn) SetOperator(o Operator) { t.meta.Operator = &o }

func (m meta) operator() Operator {
	if m.Operator == nil {
		return Operator{Autopilot: sheaf.DefaultAutopilot()}
	}
	return *m.Operator
}
