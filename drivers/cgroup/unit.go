package cgroup

import (
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// delegatedUnit returns the group of this process's systemd unit if the unit has Delegate=yes: systemd does not touch
// the groups below it. The unit's group is this process's own or, with DelegateSubgroup=, its parent.
func (all hierarchies) delegatedUnit(v2 bool) string {
	candidates := []string{unified}
	if !v2 {
		candidates = []string{systemd, unified} // systemd marks the group in one of them
	}
	for _, name := range candidates {
		h := all[name]
		group := h.ownGroup
		if !isUnit(group) {
			group = path.Dir(group)
		}
		if isUnit(group) && isDelegated(filepath.Join(h.mount, group)) && (v2 || all.underGroup(group)) {
			return group
		}
	}
	return ""
}

// isUnit reports whether systemd runs processes in a group of that name.
func isUnit(group string) bool {
	return slices.Contains([]string{".service", ".scope"}, path.Ext(group))
}

// underGroup reports whether this process is below the group in every hierarchy of v1.
func (all hierarchies) underGroup(group string) bool {
	return !slices.ContainsFunc(controllers, func(c string) bool {
		h, ok := all[c]
		return ok && h.ownGroup != group && path.Dir(h.ownGroup) != group
	})
}

// isDelegated reports whether systemd has marked a group as delegated. Only root can read the first mark; older
// versions lack the second.
func isDelegated(dir string) bool {
	var value [1]byte
	return slices.ContainsFunc([]string{"trusted.delegate", "user.delegate"}, func(attr string) bool {
		n, err := unix.Getxattr(dir, attr, value[:])
		return err == nil && n == 1 && value[0] == '1'
	})
}
