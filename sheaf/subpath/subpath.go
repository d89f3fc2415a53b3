// Package subpath tells whether one clean path is below another. It reads no file, and accepts slashes and the separator of the system.
package subpath

import (
	"os"
	"strings"
)

// Cut returns a path relative to a directory, if it is that directory or is below it. The former gives "".
func Cut(path, dir string) (relative string, isWithin bool) {
	rest, found := strings.CutPrefix(path, dir)
	switch {
	case !found:
		return "", false
	case rest == "", dir != "" && os.IsPathSeparator(dir[len(dir)-1]): // only a root ends in a separator
		return rest, true
	case os.IsPathSeparator(rest[0]):
		return rest[1:], true
	}
	return "", false
}

// Within reports whether a path is a directory, or is below it.
func Within(path, dir string) bool {
	_, isWithin := Cut(path, dir)
	return isWithin
}
