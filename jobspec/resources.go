package jobspec

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// mebibyte is the default unit of memory and disk.
const mebibyte sheaf.Size = 1 << 20

// resources reads a resources block.
func (b *block) resources(r *sheaf.Resources) {
	b.intArg("cpu", &r.CPU)
	b.intArg("cores", &r.Cores)
	b.sizeArg("memory", mebibyte, &r.Memory)
	b.sizeArg("disk", mebibyte, &r.Disk)
	b.intArg("pids", &r.Pids)
	b.stringListArg("unlimited", &r.Unlimited)
	b.eachBlock("device", "devices", 1, func(in *block) {
		d := sheaf.Device{Name: in.label, Count: 1}
		in.intArg("count", &d.Count)
		in.stringArg("memory", &d.Memory)
		in.stringArg("model", &d.Model)
		in.boolArg("mixed", &d.Mixed)
		in.reportUnknown()
		r.Devices = append(r.Devices, d)
	})
	b.reportUnknown()
}

func (c *checker) resources(path string, r *sheaf.Resources) {
	c.intValue(path+".cpu", "cpu", r.CPU)
	if r.Cores != 0 {
		c.intValue(path+".cores", "cores", r.Cores)
	}
	c.size(path+".memory", "memory", r.Memory)
	c.size(path+".disk", "disk", r.Disk)
	c.intValue(path+".pids", "pids", r.Pids)
	for i, name := range r.Unlimited {
		c.oneOf(fmt.Sprintf("%s.unlimited[%d]", path, i), "unlimited", name, "memory", "disk", "pids")
	}
	for i, name := range r.Unstated {
		c.oneOf(fmt.Sprintf("%s.unstated[%d]", path, i), "unstated", name, "cpu", "memory", "disk", "pids")
	}
	for i, d := range r.Devices {
		c.device(fmt.Sprintf("%s.devices[%d]", path, i), d)
		if slices.ContainsFunc(r.Devices[:i], func(x sheaf.Device) bool { return x.Kind() == d.Kind() }) {
			c.fail(fmt.Sprintf("%s.devices[%d].name", path, i), fmt.Sprintf("there is a second device block for %s", quoted(d.Kind())), "1",
				"raise count in the first one; mixed = true allows different models")
		}
	}
}

// deviceKind is the form of a kind of device in CDI specifications: a vendor and a class.
var deviceKind = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9.-]*/[A-Za-z0-9][A-Za-z0-9._-]*$`)

func (c *checker) device(path string, d sheaf.Device) {
	switch {
	case len(d.Name) > sheaf.MaxNameLen:
		c.fail(path+".name", fmt.Sprintf("device %s has a name that is too long", quoted(d.Name)),
			fmt.Sprintf("%d bytes", sheaf.MaxNameLen),
			`write its vendor and class, as in "nvidia.com/gpu"`)
	case !deviceKind.MatchString(d.Name):
		c.fail(path+".name", fmt.Sprintf("device %s is not a kind of device", quoted(d.Name)), "",
			`write its vendor and class, as in "nvidia.com/gpu"`)
	}
	c.intValue(path+".count", "count", d.Count)
	if minimum, err := d.LeastMemory(); err != nil || minimum < 0 {
		c.fail(path+".memory", fmt.Sprintf("memory %s is not a condition", quoted(d.Memory)), "",
			`write the minimum that each device needs, as in ">= 40GiB"`)
	}
	c.noNUL(path+".model", "model", d.Model)
}

func (w *writer) resources(j *sheaf.Job, t *sheaf.Task) {
	r := t.Resources
	w.open("resources", "")
	w.intArg("cpu", r.CPU, int(omittedAmount(j, t, "cpu", defaultCPU)))
	w.intArg("cores", r.Cores, 0)
	w.sizeArg("memory", r.Memory, sheaf.Size(omittedAmount(j, t, "memory", DefaultMemory)))
	w.sizeArg("disk", r.Disk, sheaf.Size(omittedAmount(j, t, "disk", defaultDisk)))
	w.intArg("pids", r.Pids, int(omittedAmount(j, t, "pids", defaultPids)))
	w.stringListArg("unlimited", r.Unlimited)
	for _, d := range r.Devices {
		w.open("device", d.Name)
		w.intArg("count", d.Count, 1)
		w.stringArg("memory", d.Memory, "")
		w.stringArg("model", d.Model, "")
		w.boolArg("mixed", d.Mixed, false)
		w.close()
	}
	w.close()
}
