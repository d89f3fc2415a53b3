package worker

import (
	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/sheaf"
)

// SetDevices replaces the node's devices. Executions keep theirs, also if these have vanished.
func (w *Worker) SetDevices(v *devices.Inventory) { w.post(func() { w.setDevices(v) }) }

func (w *Worker) setDevices(v *devices.Inventory) {
	w.devices = v
	w.core.SetDevices(v.Healthy())
}

// resolveCores replaces the cores that a task asks for by the CPU time that they are on this node.
func (w *Worker) resolveCores(r *sheaf.Resources) {
	n := sheaf.Node{Resources: w.cfg.Resources, Attributes: w.cfg.Node.Attributes}
	r.CPU = n.CPUFor(*r)
}
