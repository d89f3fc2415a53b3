package jobspec

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// amount is a resource of a task that has a default.
type amount struct {
	name             string
	value, byDefault int64
}

func amounts(r *sheaf.Resources) []amount {
	return []amount{{"cpu", int64(r.CPU), defaultCPU}, {"memory", int64(r.Memory), DefaultMemory}, {"disk", int64(r.Disk), defaultDisk},
		{"pids", int64(r.Pids), defaultPids}}
}

// markUnstated records which amounts of a task are about to get their defaults.
func markUnstated(r *sheaf.Resources) {
	for _, a := range amounts(r) {
		if a.value == 0 && !r.IsUnstated(a.name) {
			r.Unstated = append(slices.Clip(r.Unstated), a.name)
		}
	}
}

// SettleUnstated removes from [sheaf.Resources.Unstated] what a job states, by a number or by another setting. Call it after changing a
// job that has its defaults. Servers do so for each job that they get.
func SettleUnstated(j *sheaf.Job) {
	for _, t := range j.Tasks() {
		for _, a := range amounts(&t.Resources) {
			if a.value != a.byDefault || isImplied(j, t, a.name) {
				t.Resources.State(a.name)
			}
		}
	}
}

// isImplied reports whether other settings state an amount of a job's task, although it may be left out.
func isImplied(j *sheaf.Job, t *sheaf.Task, name string) bool {
	isReduce := t != &j.Task
	switch {
	case slices.Contains(t.Resources.Unlimited, name):
		return true
	case name == "cpu":
		return t.Resources.Cores != 0 || !isReduce && j.Parallelism != nil
	case name == "memory":
		return !isReduce && j.Retry.MaxMemory > 0 // only a limit can grow
	}
	return false
}

// omittedAmount returns the value of an amount that a jobspec need not contain: its default, unless that is stated.
func omittedAmount(j *sheaf.Job, t *sheaf.Task, name string, byDefault int64) int64 {
	if t.Resources.IsUnstated(name) || isImplied(j, t, name) {
		return byDefault
	}
	return 0
}
