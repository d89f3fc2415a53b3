package devices

import (
	"context"
	"slices"
	"strings"

	"tags.cncf.io/container-device-interface/pkg/cdi"
	specs "tags.cncf.io/container-device-interface/specs-go"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/sheaf"
)

// Discover makes the reader offer the cards that nvidia-smi lists, unless a specification describes NVIDIA's devices. Users without root
// cannot install one. Such devices work only outside containers, where a variable selects them.
func (r *Reader) Discover() { r.discover = true }

// addDiscovered adds the devices of [Reader.Discover].
func (r *Reader) addDiscovered(ctx context.Context, v *Inventory) {
	if !r.discover || slices.ContainsFunc(v.devices, isNVIDIA) {
		return
	}
	spec := &cdi.Spec{Spec: &specs.Spec{Kind: "nvidia.com/gpu"}}
	cards := r.nvidiaCards(ctx)
	slices.SortFunc(cards, func(a, b card) int { return naturalOrder(a.index, b.index) })
	for _, c := range cards {
		if c.index == "" { // the kernel knows it, but a cgroup hides it
			continue
		}
		d := &device{spec: spec, edits: &specs.ContainerEdits{}, Device: execution.Device{
			Names: []string{spec.Kind + "=" + c.index, spec.Kind + "=" + c.uuid}, NodeDevice: sheaf.NodeDevice{Kind: spec.Kind, Count: 1},
		}}
		v.devices = append(v.devices, d)
		for _, name := range d.Names {
			v.byName[name] = d
		}
	}
}

// Restrict hides the cards that belong to others, according to the variables of the client's process. Slurm sets these variables in a
// job that has cards, and removes them in one that has none.
func (r *Reader) Restrict(lookupEnv func(name string) (string, bool)) {
	_, inSlurmJob := lookupEnv("SLURM_JOB_ID")
	r.visible = map[string][]string{}
	for _, variable := range []string{cudaVariable, rocmVariable} {
		list, isSet := lookupEnv(variable)
		if isSet || inSlurmJob {
			r.visible[variable] = strings.Split(strings.ReplaceAll(list, " ", ""), ",")
		}
	}
}

// isHidden reports whether a device of NVIDIA is outside the allocation. The list has indexes, and UUIDs or their prefixes.
func (r *Reader) isHidden(d *device, c card) bool {
	visible, restricted := r.visible[cudaVariable]
	if !restricted {
		return false
	}
	if isAll(d) {
		return true
	}
	return !slices.ContainsFunc(visible, func(name string) bool {
		if strings.HasPrefix(name, "GPU-") || strings.HasPrefix(name, "MIG-") {
			return strings.HasPrefix(d.visible, name)
		}
		if c.index != "" { // within a cgroup that hides cards, the driver numbers the others from 0
			return name == c.index
		}
		return r.lastList.output == "" && slices.ContainsFunc(d.Names, func(n string) bool { return shortName(n) == name })
	})
}

// isHiddenAMD reports whether a device of AMD is outside the allocation. index is ROCm's, or "" if ROCm does not see the device.
func (r *Reader) isHiddenAMD(d *device, index string) bool {
	visible, restricted := r.visible[rocmVariable]
	if !restricted {
		return false
	}
	isListed := slices.Contains(visible, index) || slices.Contains(visible, d.visible)
	return index == "" || !isListed
}

// remove takes devices out of the inventory.
func (v *Inventory) remove(devices []*device) {
	for _, d := range devices {
		for _, name := range d.Names {
			delete(v.byName, name)
		}
	}
	v.devices = slices.DeleteFunc(v.devices, func(d *device) bool { return slices.Contains(devices, d) })
}
