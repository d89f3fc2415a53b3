package devices

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	specs "tags.cncf.io/container-device-interface/specs-go"
)

// kfdGPU is a GPU, or a partition of one, as AMD's compute driver lists it.
type kfdGPU struct {
	render   string // its device file
	uniqueID uint64 // 0 if it has none; the partitions of a card share it
}

// probeAMD finds the names by which ROCm selects AMD's devices, and removes hidden ones. Their specification has only device files.
func (r *Reader) probeAMD(v *Inventory) {
	readGPUs := sync.OnceValue(r.kfdGPUs)
	var hidden []*device
	for _, d := range v.devices {
		if !strings.HasPrefix(d.Kind, "amd.com/gpu") {
			continue
		}
		index := ""
		if !isAll(d) {
			d.variable = rocmVariable
			d.visible, index = rocmName(d, readGPUs())
		}
		if r.isHiddenAMD(d, index) {
			hidden = append(hidden, d)
		}
	}
	v.remove(hidden)
}

// rocmName returns the name that selects a device, and its index among the GPUs. The index is "" if it is not among them.
func rocmName(d *device, gpus []kfdGPU) (name, index string) {
	name = shortName(d.Names[0]) // amd-ctk names devices by index
	if len(gpus) == 0 {
		return name, name
	}
	i := slices.IndexFunc(gpus, func(g kfdGPU) bool {
		return slices.ContainsFunc(d.edits.DeviceNodes, func(n *specs.DeviceNode) bool { return n.Path == g.render })
	})
	if i < 0 {
		return name, ""
	}
	id, index := gpus[i].uniqueID, strconv.Itoa(i)
	same := func(g kfdGPU) bool { return g.uniqueID == id }
	if id == 0 || slices.ContainsFunc(gpus[:i], same) || slices.ContainsFunc(gpus[i+1:], same) {
		return index, index
	}
	return fmt.Sprintf("GPU-%016x", id), index
}

// kfdGPUs lists the GPUs in ROCm's order, which may differ from that of their device files.
func (r *Reader) kfdGPUs() []kfdGPU {
	files, _ := filepath.Glob(r.root + "/sys/class/kfd/kfd/topology/nodes/*/properties") // the pattern is valid
	slices.SortFunc(files, naturalOrder)
	var gpus []kfdGPU
	for _, f := range files {
		data, err := os.ReadFile(f)
		if err != nil {
			continue // a GPU that this process may not use: ROCm does not count it either
		}
		values := map[string]uint64{}
		for line := range strings.Lines(string(data)) {
			if name, value, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
				values[name], _ = strconv.ParseUint(value, 10, 64) // 0 means none
			}
		}
		if values["simd_count"] > 0 { // otherwise it is a CPU
			gpus = append(gpus, kfdGPU{render: fmt.Sprint("/dev/dri/renderD", values["drm_render_minor"]), uniqueID: values["unique_id"]})
		}
	}
	return gpus
}
