package jobspec

import (
	"cmp"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// DefaultMemory is the memory of a task that sets none, in bytes.
const DefaultMemory = 128 << 20

// Defaults of the jobspec language.
const (
	defaultNamespace   = "default"
	defaultPriority    = 50
	defaultCPU         = 100 // MHz
	defaultDisk        = 256 << 20
	defaultPids        = 256
	defaultAttempts    = 3
	defaultDelay       = sheaf.Duration(time.Second)
	defaultKillSignal  = "SIGTERM"
	defaultKillTimeout = sheaf.Duration(5 * time.Second)
	defaultWeight      = 50
	defaultPoll        = sheaf.Duration(time.Minute)

	// minKillTimeout is more than 0, because 0 means that the job does not set it.
	minKillTimeout = time.Millisecond
)

var allDatacenters = []string{"*"}

// Defaults sets the defaults of a job in place, for every zero value with a different default. Retry gets defaults
// only if all of it is zero, because zero delays and other_node = false are valid values.
func Defaults(job *sheaf.Job) {
	allZero := job.Retry == sheaf.Retry{MaxMemory: job.Retry.MaxMemory}
	applyDefaults(job, func(path string) bool {
		switch path {
		case "retry.delay", "retry.max_delay", "retry.other_node":
			return !allZero
		}
		return false
	})
}

// setDefault sets *to to value if it is zero and the jobspec does not set path.
func setDefault[T comparable](isSet func(string) bool, path string, dst *T, value T) {
	var zero T
	if *dst == zero && !isSet(path) {
		*dst = value
	}
}

func applyDefaults(j *sheaf.Job, isSet func(path string) bool) {
	j.SettleTemplates()
	defaultPaths(j.Inputs, j.Outputs)
	if j.Reduce != nil {
		defaultPaths(nil, j.Reduce.Outputs)
	}
	setDefault(isSet, "type", &j.Type, sheaf.JobBatch)
	setDefault(isSet, "namespace", &j.Namespace, defaultNamespace)
	if j.Datacenters == nil && !isSet("datacenters") {
		j.Datacenters = append([]string(nil), allDatacenters...)
	}
	setDefault(isSet, "priority", &j.Priority, defaultPriority)
	setDefault(isSet, "isolation", &j.Isolation, defaultIsolation(j))
	if s := j.Split; s == nil {
		if j.Type != sheaf.JobOps { // an ops job runs once on every node
			setDefault(isSet, "count", &j.Count, 1)
		}
	} else {
		setDefault(isSet, "split.batch_size", &s.BatchSize, defaultBatch(s))
		setDefault(isSet, "split.group_rest", &s.GroupRest, defaultGroupRest(s))
	}
	taskDefaults("task", &j.Task, isSet)
	setDefault(isSet, "backups", &j.Backups, defaultBackups(j))
	outputDefaults("outputs", j.Outputs, isSet)
	setDefault(isSet, "retry.attempts", &j.Retry.Attempts, defaultAttempts)
	setDefault(isSet, "retry.delay", &j.Retry.Delay, defaultDelay)
	setDefault(isSet, "retry.backoff", &j.Retry.Backoff, sheaf.BackoffExponential)
	setDefault(isSet, "retry.max_delay", &j.Retry.MaxDelay, defaultMaxDelay(j.Retry.Delay))
	setDefault(isSet, "retry.other_node", &j.Retry.OtherNode, true)
	for i := range j.Constraints {
		setDefault(isSet, fmt.Sprintf("constraints[%d].operator", i), &j.Constraints[i].Operator, "=")
	}
	for i := range j.Affinities {
		setDefault(isSet, fmt.Sprintf("affinities[%d].operator", i), &j.Affinities[i].Operator, "=")
	}
	if r := j.Reduce; r != nil {
		taskDefaults("reduce.task", &r.Task, isSet)
		outputDefaults("reduce.outputs", r.Outputs, isSet)
	}
	if j.Multiregion != nil {
		multiregionDefaults(j, isSet)
	}
	if t := j.Trigger; t != nil {
		setDefault(isSet, "trigger.poll", &t.Poll, defaultPoll)
	}
	markStatedZeros(j, isSet)
	SettleUnstated(j)
}

func taskDefaults(path string, t *sheaf.Task, isSet func(string) bool) {
	if t.Name == "" && t.Driver == "" {
		return // there is no task block
	}
	setDefault(isSet, path+".kill_signal", &t.KillSignal, defaultKillSignal)
	setDefault(isSet, path+".kill_timeout", &t.KillTimeout, defaultKillTimeout)
	setDefault(isSet, path+".network", &t.Network, sheaf.NetworkNone)
	if t.Worker != nil {
		setDefault(isSet, path+".worker.start_timeout", &t.Worker.StartTimeout, defaultStartTimeout)
	}
	secretDefaults(path+".secrets", t.Secrets, isSet)
	path += ".resources"
	markUnstated(&t.Resources)
	setDefault(isSet, path+".cpu", &t.Resources.CPU, defaultCPU)
	setDefault(isSet, path+".memory", &t.Resources.Memory, DefaultMemory)
	setDefault(isSet, path+".disk", &t.Resources.Disk, defaultDisk)
	setDefault(isSet, path+".pids", &t.Resources.Pids, defaultPids)
}

func outputDefaults(path string, outputs []sheaf.Output, isSet func(string) bool) {
	for i := range outputs {
		field := fmt.Sprintf("%s[%d]", path, i)
		setDefault(isSet, field+".merge", &outputs[i].Merge, sheaf.MergeUnion)
		setDefault(isSet, field+".on_conflict", &outputs[i].OnConflict, sheaf.ConflictError)
	}
}

// defaultBackups returns true if a second attempt at a partition is harmless, because the task accesses only its inputs and
// outputs. With exec, and maybe with a plugin, it has the machine's network whatever the job sets.
func defaultBackups(j *sheaf.Job) bool {
	isolated := j.Task.Driver == "wasm" || j.Task.Driver == "containerd" && !j.Task.IsShell() || j.Task.Driver == "mock"
	return isolated && j.Task.Network == sheaf.NetworkNone && j.Type == sheaf.JobBatch
}

// defaultBatch returns 1, or 0 (unlimited) if another setting limits a batch. With records, that is a piece.
func defaultBatch(s *sheaf.Split) int {
	if s.Records == "" && (s.MaxBytes != 0 || !s.Each && (s.GroupBy != "" || s.Partitions != 0)) || s.HasRows() {
		return 0
	}
	return 1
}

func defaultGroupRest(s *sheaf.Split) string {
	if s.GroupBy == "" {
		return ""
	}
	return sheaf.GroupRestError
}

// defaultMaxDelay returns a minute, or the delay if it is longer.
func defaultMaxDelay(delay sheaf.Duration) sheaf.Duration {
	return max(sheaf.Duration(time.Minute), delay)
}

// explicitZeroErrors returns errors for explicit zeros of fields in which a job's zero means "not set". The rules cannot detect
// them.
func explicitZeroErrors(j *sheaf.Job, isSet func(path string) bool) []*sheaf.Error {
	var found []*sheaf.Error
	check := func(path, name string, zero bool, limit string) {
		if zero && isSet(path) {
			found = append(found, sheaf.Invalid.New(name+" is 0").WithField(path).WithLimit(limit).
				WithHint("write a value within the limit, or leave it out"))
		}
	}
	timeouts := "1ms to " + formatDuration(MaxTimeout)
	check("timeout", "timeout", j.Timeout == 0, timeouts)
	check("task.timeout", "timeout", j.Task.Timeout == 0, timeouts)
	check("count", "count", j.Count == 0, intRangeFor("count").String())
	if s := j.Split; s != nil {
		check("split.batch_size", "batch_size", s.BatchSize == 0, intRangeFor("split.batch_size").String())
		check("split.partitions", "partitions", s.Partitions == 0, intRangeFor("split.partitions").String())
		check("split.max_bytes", "max_bytes", s.MaxBytes == 0, sizeRangeFor("split.max_bytes").String())
	}
	return found
}

// defaultPaths puts the inputs and outputs that have no path at their names.
func defaultPaths(inputs []sheaf.Input, outputs []sheaf.Output) {
	for i := range inputs {
		inputs[i].Mount = cmp.Or(inputs[i].Mount, "/"+inputs[i].Name)
	}
	for i := range outputs {
		outputs[i].Path = cmp.Or(outputs[i].Path, "/"+outputs[i].Name)
	}
}
