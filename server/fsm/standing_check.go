package fsm

import (
	"fmt"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxStanding limits the standing jobs of a cluster: each may hold a job of up to 1 MiB in the memory of every server.
const maxStanding = 100_000

// standingView is the part of a snapshot or transaction that decides whether a standing job may be stored.
type standingView interface {
	Namespace(name string) *state.Namespace
	Standing(namespace, name string) *state.Standing
	CountStanding() int
	MissingJobSecret(*sheaf.Job) string
	Quota(namespace string) state.Quota
}

// CheckStanding returns the error with which the log would reject a standing job, after the earlier ones were stored.
func CheckStanding(snap *state.Snapshot, job *sheaf.Job, earlier []*sheaf.Job) error {
	if err := checkStanding(snap, job); err != nil {
		return err
	}
	if cycle := triggerCycle(snap, job, earlier); cycle != nil {
		return cycleError(cycle)
	}
	return snap.CheckUploads(job)
}

func checkStanding(v standingView, job *sheaf.Job) error {
	namespace := jobNamespace(job)
	if n := v.Namespace(namespace); n == nil || n.Closed {
		return sheaf.Invalid.Errorf("there is no namespace %q", namespace).WithField("namespace").
			WithHint("`agent namespace list` lists the existing ones")
	}
	if v.Standing(namespace, job.Name) == nil && v.CountStanding() >= maxStanding {
		return sheaf.TooLarge.New("there are too many standing jobs").WithField("name").WithLimit(fmt.Sprint(maxStanding))
	}
	if name := v.MissingJobSecret(job); name != "" {
		return secretNotFound(namespace, name, job.Name)
	}
	return v.Quota(namespace).CheckJob(job, false)
}
