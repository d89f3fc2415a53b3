package wasm

import (
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// accessScope is the part of the file system that workers may access under Landlock. A process can never widen its
// own scope, so a scope covers more than one execution needs: the directories above the mounts seen so far.
// After the first few executions it contains the client's staging directories and stays the same, and workers
// are reused.
type accessScope struct {
	readOnly []string
	writable []string
}

// maxScopeDirs bounds each list of a scope. Beyond it the oldest directory is dropped, and workers are replaced
// when an execution needs it again.
const maxScopeDirs = 16

// systemDirs lists directories that also hold other data than the client's, so that workers must not access them
// as a whole.
var systemDirs = []string{"/", "/bin", "/boot", "/dev", "/etc", "/home", "/lib", "/media", "/mnt", "/opt", "/proc", "/root", "/run",
	"/sbin",
	"/srv", "/sys", "/tmp", "/usr", "/var", "/var/lib", "/var/tmp"}

// covers reports whether the scope contains every mount.
func (a *accessScope) covers(mounts []mount) bool {
	if a == nil {
		return true
	}
	for _, m := range mounts {
		dirs := a.writable
		if m.readOnly {
			dirs = slices.Concat(a.readOnly, a.writable)
		}
		if !slices.ContainsFunc(dirs, func(dir string) bool { return sheaf.PathWithin(m.source, dir) }) {
			return false
		}
	}
	return true
}

// extend returns a scope that also covers the mounts.
func (a *accessScope) extend(mounts []mount) *accessScope {
	extended := &accessScope{readOnly: slices.Clone(a.readOnly), writable: slices.Clone(a.writable)}
	for _, m := range mounts {
		if !extended.covers([]mount{m}) {
			list := &extended.writable
			if m.readOnly {
				list = &extended.readOnly
			}
			*list = addDir(*list, filepath.Clean(m.source))
		}
	}
	return extended
}

// addDir adds dir to the list. If dir and a directory of the list have a common parent that is not a shared
// one, the parent replaces that directory. Otherwise dir is added itself.
func addDir(list []string, dir string) []string {
	for i, existing := range list {
		if parent := commonDir(existing, dir); !slices.Contains(systemDirs, parent) {
			list[i] = parent
			return list
		}
	}
	list = append(list, dir)
	return list[max(len(list)-maxScopeDirs, 0):]
}

func commonDir(a, b string) string {
	for !sheaf.PathWithin(b, a) {
		a = filepath.Dir(a)
	}
	return a
}
