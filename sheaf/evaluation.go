package sheaf

import "time"

// EvaluationStatus is the state of an evaluation.
type EvaluationStatus string

// The states of an evaluation.
const (
	EvaluationQueued  EvaluationStatus = "queued"  // waits for an evaluator
	EvaluationWaiting EvaluationStatus = "waiting" // waits for a point in time
	EvaluationRunning EvaluationStatus = "running" // an evaluator is processing it
	EvaluationFailing EvaluationStatus = "failing" // it failed and will be retried after a backoff
	EvaluationAside   EvaluationStatus = "aside"   // failed too often: retried when its run changes, or minutes later
)

// Evaluation is the leader's task of checking a run and placing its partitions. A run has at most one evaluation, and
// none if it needs nothing.
type Evaluation struct {
	Run       RunID            `json:"run"`                // to check
	Namespace string           `json:"namespace"`          // of the run
	Priority  int              `json:"priority"`           // of the run
	Status    EvaluationStatus `json:"status"`             // what it waits for
	Failures  int              `json:"failures,omitempty"` // consecutive
	Cause     string           `json:"cause,omitempty"`    // of the last failure
	Due       *time.Time       `json:"due,omitempty"`      // time of the next attempt
}
