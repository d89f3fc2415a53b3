package sheaf

import "slices"

// System directories, at which nothing can be mounted. Mounts below reservedDirs are not possible either; the others may
// contain user data.
var (
	reservedDirs = []string{"/bin", "/boot", "/dev", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/proc", "/sbin", "/sys",
		"/usr/bin", "/usr/lib", "/usr/lib32", "/usr/lib64", "/usr/libexec", "/usr/sbin"}
	systemDirs = []string{"/home", "/opt", "/root", "/run", "/tmp", "/usr", "/usr/local", "/var", "/var/lib", "/var/run"}
)

// IsSystemDir reports whether a mount at a clean path would hide a part of a task's system.
func IsSystemDir(p string) bool {
	return p == "/" || slices.Contains(systemDirs, p) || slices.ContainsFunc(reservedDirs, func(d string) bool { return PathWithin(p, d) })
}
