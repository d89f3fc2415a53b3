package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// containersGroup is the name of the parent group of containers.
const containersGroup = "sheaf-containers"

// Containers creates the parent group of containers and returns its path, absolute within each hierarchy, as
// runc expects it.
//
// Containers outlive the agent, so they are siblings of its unit: systemd could not start a unit again in whose group
// others still run, and would kill them with the unit. The parent group gets the limits of the unit.
func (t *Tree) Containers() (string, error) {
	group := path.Join("/", path.Dir(t.unit), containersGroup)
	for _, dir := range t.dirs(group) {
		err := os.Mkdir(dir, 0o755)
		if errors.Is(err, fs.ErrPermission) {
			return group, nil // the container runtime creates it, without the unit's limits
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return "", fmt.Errorf("create the cgroup of containers: %w", err)
		}
	}
	if err := t.enableControllers(group); err != nil {
		return "", err
	}
	if t.unit == "" {
		return group, nil
	}
	for _, l := range t.unitLimits() {
		if err := t.copyLimit(l.controller, l.file, group); err != nil {
			return "", fmt.Errorf("limit the cgroup of containers like %s: %w", t.unit, err)
		}
	}
	return group, nil
}

type limitFile struct{ controller, file string }

// unitLimits lists the files with the limits that a unit may have, in the order in which they can be set.
func (t *Tree) unitLimits() []limitFile {
	if t.v2 {
		return []limitFile{{"memory", "memory.max"}, {"memory", "memory.high"}, {"memory", "memory.swap.max"}, {"pids", "pids.max"},
			{"cpu", "cpu.max"}}
	}
	return []limitFile{
		{"memory", "memory.limit_in_bytes"}, {"pids", "pids.max"}, {"cpu", "cpu.cfs_period_us"}, {"cpu", "cpu.cfs_quota_us"},
	}
}

// copyLimit sets a limit of a group to that of the unit. Some kernels lack the files for swap or CPU quotas.
func (t *Tree) copyLimit(controller, file, group string) error {
	mount, ok := t.mounts[controller]
	if !ok {
		return nil
	}
	limit, err := os.ReadFile(filepath.Join(mount, t.unit, file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	err = writeControl(filepath.Join(mount, group, file), strings.TrimSpace(string(limit)), "")
	if errors.Is(err, unix.EBUSY) {
		return nil // in v1 a group cannot get a limit below its use, and keeps the one that it has
	}
	return err
}
