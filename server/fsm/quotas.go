package fsm

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// textLimitReached is the reason against a placement that would exceed the limit of a namespace.
const textLimitReached = "the namespace has reached the limit of its quota"

// writeQuota replaces the quota of a namespace. The leader has validated it. Executions above a new limit continue.
func (s *step) writeQuota(c *WriteQuota) error {
	if s.Namespace(c.Namespace) == nil {
		return sheaf.NotFound.Errorf("there is no namespace %.64q", c.Namespace).WithField("namespace").
			WithHint("`agent namespace list` lists the existing ones")
	}
	amounts := func(list []*WriteQuota_Amount) state.Amounts {
		a := state.Amounts{}
		for _, x := range list {
			a[x.Resource] = x.Amount
		}
		return a
	}
	s.SetQuota(c.Namespace, state.Quota{Limit: amounts(c.Limit), Guarantee: amounts(c.Guarantee)})
	return nil
}

// NewWriteQuota returns the body of the command that replaces the quota of a namespace.
func NewWriteQuota(namespace string, q state.Quota) *SetOperator {
	list := func(a state.Amounts) (amounts []*WriteQuota_Amount) {
		for _, resource := range a.Resources() {
			amounts = append(amounts, &WriteQuota_Amount{Resource: resource, Amount: a[resource]})
		}
		return amounts
	}
	return &SetOperator{Quota: &WriteQuota{Namespace: namespace, Limit: list(q.Limit), Guarantee: list(q.Guarantee)}}
}

// checkQuota returns an error if the quota of its namespace admits no run of a job. share is set if another region is its home.
func (s *step) checkQuota(job *sheaf.Job, share bool) error {
	if err := s.Quota(job.Namespace).CheckJob(job, share); err != nil || share {
		return err
	}
	return s.CheckStored(job.Namespace, 0)
}

// preempted reports whether the lost item i was stopped for a guarantee, which costs it nothing.
func (s *step) preempted(b *batch, i int) bool {
	return s.Level() >= level.Teams && sheaf.FailureKind(b.Failure[i]) == sheaf.FailPreempted
}

// reserveQuota returns a function that counts one more execution of a run on a node against the limit of its namespace, and reports
// whether it fits.
func (s *step) reserveQuota(r *state.RunTxn, n *state.Node) func() bool {
	namespace := r.Job.Namespace
	limit := s.Quota(namespace).Limit
	if len(limit) == 0 || n.Remote != "" {
		return func() bool { return true }
	}
	used := s.quotaUsed[namespace]
	if used == nil || PlantedFault == faultStaleQuota {
		if s.quotaUsed == nil {
			s.quotaUsed = map[string]state.Amounts{}
		}
		used = s.Used(namespace)
		s.quotaUsed[namespace] = used
	}
	need := state.Reservation(r.CurrentTask().Resources)
	spare, _ := limit.Spare(used, need)
	return func() bool {
		if spare == 0 {
			return false
		}
		spare--
		used.Add(need, 1)
		return true
	}
}
