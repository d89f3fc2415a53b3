package jobspec

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// mebibyte is the default unit of memory and disk.
const mebibyte sheaf.Size = 1 << 20

// resources reads a resources block.
func (b *block) resources(r *sheaf.Resources) {
	b.whole("cpu", &r.CPU)
	b.whole("cores", &r.Cores)
	b.size("memory", mebibyte, &r.Memory)
	b.size("disk", mebibyte, &r.Disk)
	b.whole("pids", &r.Pids)
	b.each("device", "devices", 1, func(in *block) {
		d := sheaf.Device{Name: in.label, Count: 1}
		in.whole("count", &d.Count)
		in.text("memory", &d.Memory)
		in.text("model", &d.Model)
		in.flag("mixed", &d.Mixed)
		in.end()
		r.Devices = append(r.Devices, d)
	})
	b.end()
}

func (c *checker) resources(path string, r *sheaf.Resources) {
	c.whole(path+".cpu", "cpu", r.CPU)
	if r.Cores != 0 {
		c.whole(path+".cores", "cores", r.Cores)
	}
	c.size(path+".memory", "memory", r.Memory)
	c.size(path+".disk", "disk", r.Disk)
	c.whole(path+".pids", "pids", r.Pids)
	for i, d := range r.Devices {
		c.device(fmt.Sprintf("%s.devices[%d]", path, i), d)
		if slices.ContainsFunc(r.Devices[:i], func(x sheaf.Device) bool { return x.Kind() == d.Kind() }) {
			c.bad(fmt.Sprintf("%s.devices[%d].name", path, i), fmt.Sprintf("there is a second device block for %s", quoted(d.Kind())), "1",
				"raise count in the first one; mixed = true allows different models")
		}
	}
}

// deviceKind is the form of a kind of device in CDI specifications: a vendor and a class.
var deviceKind = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.-]*/[A-Za-z0-9][A-Za-z0-9._-]*$`)

func (c *checker) device(at string, d sheaf.Device) {
	switch {
	case len(d.Name) > sheaf.MaxNameLen:
		c.bad(at+".name", fmt.Sprintf("device %s has a long name", quoted(d.Name)), fmt.Sprintf("%d bytes", sheaf.MaxNameLen),
			`write its vendor and class, as in "nvidia.com/gpu"`)
	case !deviceKind.MatchString(d.Name):
		c.bad(at+".name", fmt.Sprintf("device %s is not a kind of device", quoted(d.Name)), "",
			`write its vendor and class, as in "nvidia.com/gpu"`)
	}
	c.whole(at+".count", "count", d.Count)
	if least, err := d.LeastMemory(); err != nil || least < 0 {
		c.bad(at+".memory", fmt.Sprintf("memory %s is not a condition", quoted(d.Memory)), "",
			`write the least that each device needs, as in ">= 40GiB"`)
	}
	c.text(at+".model", "model", d.Model)
}

func (w *writer) resources(r sheaf.Resources) {
	w.open("resources", "")
	w.whole("cpu", r.CPU, defaultCPU)
	w.whole("cores", r.Cores, 0)
	w.size("memory", r.Memory, defaultMemory)
	w.size("disk", r.Disk, defaultDisk)
	w.whole("pids", r.Pids, defaultPids)
	for _, d := range r.Devices {
		w.open("device", d.Name)
		w.whole("count", d.Count, 1)
		w.text("memory", d.Memory, "")
		w.text("model", d.Model, "")
		w.flag("mixed", d.Mixed, false)
		w.close()
	}
	w.close()
}
