package cgroup

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"

	"github.com/sheaf-run/agent/sheaf"
)

// unified and systemd name the hierarchies without controllers of v1.
const (
	unified = ""
	systemd = "name=systemd"
)

// hierarchy is a mounted tree of cgroups.
type hierarchy struct {
	mount    string // mount point
	ownGroup string // this process's group, below the mount point; "" if it is not visible there
}

// hierarchies are the mounted hierarchies by controller, unified or systemd.
type hierarchies map[string]hierarchy

// mountedHierarchies returns the hierarchies that this process sees.
func mountedHierarchies() (hierarchies, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("cgroup", "cgroup2"))
	if err != nil {
		return nil, fmt.Errorf("find cgroups: %w", err)
	}
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, fmt.Errorf("find cgroups: %w", err)
	}
	return parseHierarchies(mounts, string(groups)), nil
}

// defaultMountRoot is where systemd and container runtimes mount cgroups.
const defaultMountRoot = "/sys/fs/cgroup"

// parseHierarchies combines the mounts with this process's groups, in the format of cgroups(7).
func parseHierarchies(mounts []*mountinfo.Info, groups string) hierarchies {
	own := map[string]string{}
	for line := range strings.Lines(groups) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		names, group, _ := strings.Cut(rest, ":")
		if sheaf.PathWithin(group, "/..") {
			continue // the process has entered a cgroup namespace, as with nsenter, but none of its groups
		}
		for name := range strings.SplitSeq(names, ",") {
			own[name] = group
		}
	}
	all := hierarchies{}
	for _, m := range mounts {
		if strings.HasPrefix(m.Root, "/..") {
			continue // the machine's own tree in a container with a cgroup namespace: programs cannot start there
		}
		var names []string
		switch m.FSType {
		case "cgroup2":
			names = []string{unified}
		case "cgroup":
			names = slices.DeleteFunc(strings.Split(m.VFSOptions, ","), func(option string) bool {
				return !slices.Contains([]string{"memory", "pids", "cpu", systemd}, option)
			})
		}
		for _, name := range names {
			// Network plugins mount the tree a second time elsewhere.
			if existing, ok := all[name]; ok && sheaf.PathWithin(existing.mount, defaultMountRoot) &&
				!sheaf.PathWithin(m.Mountpoint, defaultMountRoot) {
				continue
			}
			h := hierarchy{mount: m.Mountpoint}
			if group, root := own[name], m.Root; group != "" && sheaf.PathWithin(group, root) {
				h.ownGroup = path.Join("/", strings.TrimPrefix(group, root))
			}
			all[name] = h
		}
	}
	return all
}
