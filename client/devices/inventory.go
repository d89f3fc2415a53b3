// Package devices finds the node's devices, such as GPUs, in CDI specifications, which vendors' tools write. A [Reader]
// reads them and follows their changes. An [Inventory] is the result of one reading: the devices that jobs may use, with
// their models and memory, and everything that a task needs to use some of them.
//
// The rules for names: "all" is a device only if its kind has no other, as on WSL 2. Names of one kind with equal edits
// are one device. An NVIDIA card in MIG mode is not a device, but its instances are.
package devices

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"tags.cncf.io/container-device-interface/pkg/cdi"
	specs "tags.cncf.io/container-device-interface/specs-go"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	allDevices = "all"

	// The variables by which programs outside containers select GPUs.
	cudaVariable = "CUDA_VISIBLE_DEVICES"
	rocmVariable = "ROCR_VISIBLE_DEVICES"
)

// Inventory lists the node's devices at one moment. It is immutable.
type Inventory struct {
	devices []*device // in natural order of their names
	byName  map[string]*device
	ignored []string // specifications and devices that are not used, with the reasons
}

// device is one device, under one or more names.
type device struct {
	execution.Device
	spec     *cdi.Spec
	edits    *specs.ContainerEdits
	variable string // cudaVariable, rocmVariable or ""
	visible  string // its name in that variable
	problem  string // why it does not work
}

// Healthy lists the devices that work.
func (v *Inventory) Healthy() []execution.Device {
	var list []execution.Device
	for _, d := range v.devices {
		if d.problem == "" {
			list = append(list, d.Device)
		}
	}
	return list
}

// Attributes returns the node attributes that describe the devices.
func (v *Inventory) Attributes() map[string]string {
	var groups []sheaf.NodeDevice
	var problems []string
	for _, d := range v.devices {
		if d.problem != "" {
			problems = append(problems, d.Names[0]+": "+d.problem)
			continue
		}
		i := slices.IndexFunc(groups, func(g sheaf.NodeDevice) bool {
			return g.Kind == d.Kind && g.Model == d.Model && g.Memory == d.Memory
		})
		if i < 0 {
			i = len(groups)
			groups = append(groups, d.NodeDevice)
			groups[i].Count = 0
		}
		groups[i].Count++
	}
	problems = append(problems, v.ignored...)
	attrs := map[string]string{}
	if len(groups) > 0 {
		attrs[sheaf.DevicesAttribute] = sheaf.FormatDevices(groups)
	}
	if len(problems) > 0 {
		if more := len(problems) - maxProblems; more > 0 {
			problems = append(problems[:maxProblems], fmt.Sprintf("%d more", more))
		}
		attrs[sheaf.UnhealthyDevicesAttribute] = strings.Join(problems, "; ")
	}
	return attrs
}

// maxProblems limits how many devices a node's description lists as unhealthy.
const maxProblems = 16

// Edits returns everything that an execution needs to use the devices of these names. Several names of one device count
// once.
func (v *Inventory) Edits(names []string) (*driverpb.Devices, error) {
	var list []*device
	for _, name := range names {
		d := v.byName[name]
		if d == nil {
			return nil, fmt.Errorf("device %s has vanished", name)
		}
		if !slices.Contains(list, d) {
			list = append(list, d)
		}
	}
	out := &driverpb.Devices{}
	all := &cdi.ContainerEdits{}
	var seenSpecs []*cdi.Spec
	visible := map[string][]string{} // by variable
	for _, d := range list {
		out.Names = append(out.Names, d.Names[0])
		if !slices.Contains(seenSpecs, d.spec) {
			seenSpecs = append(seenSpecs, d.spec)
			all.Append(&cdi.ContainerEdits{ContainerEdits: &d.spec.ContainerEdits})
		}
		all.Append(&cdi.ContainerEdits{ContainerEdits: d.edits})
		if d.variable != "" {
			visible[d.variable] = append(visible[d.variable], d.visible)
		}
	}
	all.Append(&cdi.ContainerEdits{ContainerEdits: &specs.ContainerEdits{Env: []string{"SHEAF_DEVICES=" + strings.Join(out.Names, ",")}}})
	var err error
	if out.EditsJson, err = json.Marshal(all.ContainerEdits); err != nil {
		return nil, fmt.Errorf("write the edits of devices: %w", err)
	}
	for i, v := range all.Env {
		name := v[:strings.IndexByte(v, '=')+1]
		if !slices.ContainsFunc(all.Env[i+1:], func(later string) bool { return strings.HasPrefix(later, name) }) {
			out.Env = append(out.Env, v)
		}
	}
	if names := visible[cudaVariable]; len(names) > 0 {
		out.Env = append(out.Env, "CUDA_DEVICE_ORDER=PCI_BUS_ID", cudaVariable+"="+strings.Join(names, ","))
	}
	if names := visible[rocmVariable]; len(names) > 0 {
		out.Env = append(out.Env, rocmVariable+"="+strings.Join(names, ","))
	}
	return out, nil
}
