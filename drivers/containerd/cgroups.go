package containerd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

const (
	// cgroupRoot is the mount point of the kernel's cgroup trees.
	cgroupRoot = "/sys/fs/cgroup"
	// rootParent is the parent of the containers' cgroups where the driver cannot create one: runc does.
	rootParent = "/sheaf-containers"
)

// cgroupTree finds the tree in which the driver samples containers.
var cgroupTree = sync.OnceValues(cgroup.Find)

// parentGroup returns the parent of new containers' cgroups, absolute below each controller's mount.
func parentGroup() (string, error) {
	tree, err := cgroup.Find()
	if errors.Is(err, cgroup.ErrNone) {
		return rootParent, nil
	}
	if err != nil {
		return "", err
	}
	return tree.Containers()
}

// containerCgroup returns the cgroup of an existing container, which another version of this driver may have placed elsewhere.
func containerCgroup(c containers.Container) (string, error) {
	var spec specs.Spec
	if err := json.Unmarshal(c.Spec.GetValue(), &spec); err != nil {
		return "", fmt.Errorf("read the spec of container %s: %w", c.ID, err)
	}
	if spec.Linux == nil || !path.IsAbs(spec.Linux.CgroupsPath) {
		return "", fmt.Errorf("the spec of container %s has no cgroup", c.ID)
	}
	return spec.Linux.CgroupsPath, nil
}

// isCgroupV2 reports whether the machine has only cgroup v2. runc decides by the same file system.
func isCgroupV2() bool {
	var fs unix.Statfs_t
	return unix.Statfs(cgroupRoot, &fs) == nil && fs.Type == unix.CGROUP2_SUPER_MAGIC
}

// withCgroups lets programs read the limits of their container, as in other tools: Java takes its heap's size from
// them. With v2 a container also has a cgroup namespace, so that it finds its own group at the root.
func withCgroups(_ context.Context, _ oci.Client, _ *containers.Container, s *oci.Spec) error {
	s.Mounts = append(s.Mounts, specs.Mount{
		Destination: cgroupRoot, Type: "cgroup", Source: "cgroup", Options: []string{"nosuid", "noexec", "nodev", "relatime", "ro"},
	})
	if isCgroupV2() {
		s.Linux.Namespaces = append(slices.Clone(s.Linux.Namespaces), specs.LinuxNamespace{Type: specs.CgroupNamespace})
	}
	return nil
}

// cgroupFeatures records which limits the kernel supports. runc fails to set others.
type cgroupFeatures struct {
	unified bool // the machine has only cgroup v2
	swap    bool // the kernel can limit swap
	weight  bool // v2: groups can have weights
}

// kernelFeatures probes the kernel at the first container, when the parent group of all containers exists.
var kernelFeatures = sync.OnceValue(func() cgroupFeatures {
	// In v2 the machine's root lacks the files of its groups, and the root of a container has them.
	has := func(patterns ...string) bool {
		return slices.ContainsFunc(patterns, func(pattern string) bool {
			found, err := filepath.Glob(filepath.Join(cgroupRoot, pattern))
			return err == nil && len(found) > 0
		})
	}
	if isCgroupV2() {
		return cgroupFeatures{unified: true, swap: has("memory.swap.max", "*/memory.swap.max"), weight: has("cpu.weight", "*/cpu.weight")}
	}
	return cgroupFeatures{swap: has("memory/memory.memsw.limit_in_bytes")}
})

// limits adds an execution's limits to r, the same that package cgroup sets for pooled containers and other drivers.
func (s cgroupFeatures) limits(r specs.LinuxResources, start *driverpb.Start) *specs.LinuxResources {
	v2 := map[string]string{} // files and values, which versions of runc would derive in different ways
	if n := start.GetMemoryBytes(); n > 0 {
		r.Memory = &specs.LinuxMemory{Limit: &n}
		switch {
		case s.swap && s.unified:
			v2["memory.swap.max"] = "0"
		case s.swap:
			r.Memory.Swap = &n // memory and swap together: no swap
		}
	}
	if n := start.GetPids(); n > 0 {
		r.Pids = &specs.LinuxPids{Limit: &n}
	}
	if n := start.GetCpuMhz(); n > 0 {
		switch {
		case s.weight:
			v2["cpu.weight"] = strconv.FormatInt(cgroup.Weight(n), 10)
		case !s.unified:
			shares := uint64(cgroup.Shares(n))
			r.CPU = &specs.LinuxCPU{Shares: &shares}
		}
	}
	if len(v2) > 0 {
		r.Unified = v2
	}
	return &r
}
