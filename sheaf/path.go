package sheaf

import (
	"github.com/sheaf-run/agent/sheaf/subpath"
)

// PathWithin reports whether a path is dir or is under it. Both are absolute and clean.
func PathWithin(path, dir string) bool {
	return dir == "/" || subpath.Within(path, dir)
}
