package sheaf

import "slices"

// The parts of a node that a task may use of what it has not stated.
const (
	unstatedDiskShare = 2
	unstatedPidsShare = 4
)

// IsUnstated reports whether an amount is only a default.
func (r Resources) IsUnstated(name string) bool { return slices.Contains(r.Unstated, name) }

// State records that the user has chosen an amount.
func (r *Resources) State(name string) {
	r.Unstated = slices.DeleteFunc(slices.Clone(r.Unstated), func(other string) bool { return other == name }) // copies share the list
	if len(r.Unstated) == 0 {
		r.Unstated = nil
	}
}

// LimitsOn is [Resources.Limits] on a node that gives a task a part of its disk and processes, unless the task has stated them.
func (r Resources) LimitsOn(node Resources) Resources {
	limits := r.Limits()
	if r.IsUnstated("disk") {
		limits.Disk = max(r.Disk, node.Disk/unstatedDiskShare)
	}
	if r.IsUnstated("pids") {
		limits.Pids = max(r.Pids, node.Pids/unstatedPidsShare)
	}
	return limits
}

// HasUnstated reports whether a task of the job has an amount that is only a default.
func (j *Job) HasUnstated() bool {
	return slices.ContainsFunc(j.Tasks(), func(t *Task) bool { return len(t.Resources.Unstated) > 0 })
}

// StatesNetwork reports whether a task of the job has [Task.NetworkStated].
func (j *Job) StatesNetwork() bool {
	return slices.ContainsFunc(j.Tasks(), func(t *Task) bool { return t.NetworkStated })
}

// Stated returns a copy of the job in which defaults look like stated values.
func (j *Job) Stated() *Job {
	stated := *j
	if j.Reduce != nil {
		stated.Reduce = new(*j.Reduce)
	}
	for _, t := range stated.Tasks() {
		t.Resources.Unstated, t.NetworkStated = nil, false
	}
	return &stated
}

// Cores returns how many cores the node offers to tasks, at least one.
func (n *Node) Cores() int {
	core := max(n.CPUFor(Resources{Cores: 1}), 1)
	return max((n.Resources.CPU+core/2)/core, 1)
}
