package devices

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"tags.cncf.io/container-device-interface/pkg/cdi"
)

// maxReason bounds the quote of an error in a node's description, in characters.
const maxReason = 300

// readSpecs returns the devices of all specifications by their qualified names. A later directory takes precedence. If two
// files of one directory have the same device, neither counts, as in other tools. ignored lists unused files and devices.
func (r *Reader) readSpecs() (all map[string]*cdi.Device, ignored []string) {
	all = map[string]*cdi.Device{}
	for priority, dir := range r.dirs {
		files, err := os.ReadDir(dir)
		if err != nil && !os.IsNotExist(err) {
			r.warn("cannot read a directory of device specifications", "error", err)
		}
		fileByDevice := map[string]string{}
		for _, f := range files {
			path := filepath.Join(dir, f.Name())
			if ext := filepath.Ext(path); ext != ".json" && ext != ".yaml" {
				continue
			}
			spec, err := readSpec(path, priority)
			if err != nil {
				r.warn("device specification not used", "file", path, "error", err)
				ignored = append(ignored, fmt.Sprintf("%s: %.*s", path, maxReason, strings.Join(strings.Fields(err.Error()), " ")))
				continue
			}
			for i := range spec.Devices {
				d := spec.GetDevice(spec.Devices[i].Name)
				name := d.GetQualifiedName()
				if other := fileByDevice[name]; other != "" {
					r.warn("device not used: two specifications have it", "device", name, "file", path, "other", other)
					ignored = append(ignored, fmt.Sprintf("%s: both %s and %s have it", name, other, path))
					delete(all, name)
					continue
				}
				fileByDevice[name] = path
				all[name] = d
			}
		}
	}
	return all, ignored
}

// readSpec reads a specification. The library may panic on invalid input, such as null in a list.
func readSpec(path string, priority int) (spec *cdi.Spec, err error) {
	defer func() {
		if p := recover(); p != nil {
			spec, err = nil, fmt.Errorf("its form is not supported: %v", p)
		}
	}()
	return cdi.ReadSpec(path, priority)
}
