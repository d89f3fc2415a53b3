package sheaf

import "strings"

// PathWithin reports whether a path is dir or is under it. Both are absolute and clean.
func PathWithin(path, dir string) bool {
	return path == dir || dir == "/" || strings.HasPrefix(path, dir) && path[len(dir)] == '/'
}
