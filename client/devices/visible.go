package devices

import (
	"slices"
	"strings"
)

// Restrict hides NVIDIA's devices unless list, a value of CUDA_VISIBLE_DEVICES, names them: the others belong to other allocations.
func (r *Reader) Restrict(list string) {
	r.visible = strings.Split(strings.ReplaceAll(list, " ", ""), ",")
}

// isHidden reports whether a device of NVIDIA is outside the allocation. The list has indexes, and UUIDs or their prefixes.
func (r *Reader) isHidden(d *device, c card) bool {
	return r.visible != nil && (isAll(d) || !slices.ContainsFunc(r.visible, func(name string) bool {
		if strings.HasPrefix(name, "GPU-") || strings.HasPrefix(name, "MIG-") {
			return strings.HasPrefix(d.visible, name)
		}
		if c.index != "" { // within a cgroup that hides cards, the driver numbers the others from 0
			return name == c.index
		}
		return r.lastList.output == "" && slices.ContainsFunc(d.Names, func(n string) bool { return shortName(n) == name })
	}))
}
