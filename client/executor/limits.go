package executor

import (
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/sheaf"
)

// wasmMemory is all that a module can address.
const wasmMemory = 4 << 30

// taskLimits are the limits of a run's tasks on this node, and what the node measures instead of limiting it.
type taskLimits struct {
	sheaf.Resources // 0 is no limit
	measured        execution.Measured
	oomOffset       int32
}

// limits returns the limits of a run whose job and driver are known. Without samples, all defaults remain limits.
func (t *runTable) limits(d *runData) taskLimits {
	task, node := &d.job.Task, t.cfg.Resources
	l := taskLimits{Resources: task.Resources.Limits()}
	if l.Memory > 0 {
		l.oomOffset = oomscore.Stated(float64(l.Memory) / float64(max(node.Memory, 1)))
	}
	if d.driver == nil || !d.driver.SendsSamples() || t.cfg.Slots > 0 {
		return l
	}
	isModule := task.Driver == "wasm"
	l.measured.HasPeers = d.job.Split == nil && !isModule
	if task.Resources.IsUnstated("cpu") {
		l.measured.Cores = (&sheaf.Node{Resources: node, Attributes: t.cfg.Node.Attributes}).Cores()
	}
	if t.cfg.EnforceDefaults {
		return l
	}
	l.Resources = task.Resources.LimitsOn(node)
	if !task.Resources.IsUnstated("memory") || d.spec.GetHasMemoryQuota() {
		return l
	}
	l.Memory, l.oomOffset = max(l.Memory, sheaf.Size(execution.SharedMemory(int64(node.Memory)))), oomscore.Unstated
	if isModule {
		l.Memory = min(l.Memory, wasmMemory)
	}
	l.measured.Memory, l.measured.RejectsGrowth, l.measured.OneAttempt = true, isModule, d.job.Retry.Attempts == 1
	l.measured.Preemptible = d.driver.EnforcesMemory() || samplesMemory(task) || t.cfg.HasShell
	return l
}
