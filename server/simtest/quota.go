package simtest

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// hasQuotas reports whether the namespaces of this seed have limits. These seeds have pools too, and so the newest level.
func (w *world) hasQuotas() bool { return w.maxLevel >= level.Teams && w.out.Seed%5 == 0 }

// changeQuotas raises, lowers and removes limits until the faults end. Each admits any single task. The simulated leader ignores them,
// so the state machine alone has to enforce them.
func (w *world) changeQuotas() {
	if w.faultsStopped {
		return
	}
	w.after(w.between(100, 900), w.changeQuotas)
	if w.snap().Level() < level.Teams {
		return
	}
	limit := state.Amounts{}
	if !w.chance(4) {
		limit[state.Cores] = w.between(100, 700)
	}
	if w.chance(2) {
		limit[state.Memory] = w.between(3<<20, 8<<20)
	}
	namespace := append([]string{sheaf.DefaultNamespace}, namespaces...)[w.rng.IntN(len(namespaces)+1)]
	w.user.propose(fsm.NewCommand(fsm.NewWriteQuota(namespace, state.Quota{Limit: limit})))
}

// checkQuotas checks that no command raises the use of a namespace above its limit. The model counts the valid executions itself.
func (o *oracle) checkQuotas(after *state.Snapshot) {
	type key = [2]string // namespace and resource
	used := map[key]int64{}
	for run := range after.LiveRuns() {
		add := func(s *shadow, r sheaf.Resources) {
			used[key{run.Job.Namespace, state.Cores}] += int64(len(s.valid) * r.CPU)
			used[key{run.Job.Namespace, state.Memory}] += int64(len(s.valid)) * int64(r.Memory)
		}
		r := o.runs[string(run.ID)]
		for i := range r.parts {
			add(&r.parts[i], run.Job.Task.Resources)
		}
		if run.Job.Reduce != nil {
			add(&r.reduce, run.Job.Reduce.Task.Resources)
		}
	}
	for k, n := range used {
		if limit, ok := after.Quota(k[0]).Limit[k[1]]; ok && n > o.used[k] {
			o.w.out.Limited++
			if n > limit {
				o.w.fail("namespace %s exceeds its limit of %s: its use grows from %d to %d, above %d", k[0], k[1], o.used[k], n, limit)
			}
		}
	}
	o.used = used
}
