// Package hostpath handles the paths that users write as the kernel does: link/.. is the parent of the link's target. The functions of
// path/filepath take it for the directory that has the link, also if the link is in $PWD. All other links stay as they are spelled.
package hostpath

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// Resolve returns a path to the same file that is safe to clean. That is p itself, unless a .. in it goes up from a link.
func Resolve(p string) string {
	if runtime.GOOS == "windows" || !strings.Contains(p, "..") { // Windows goes up by the spelling
		return p
	}
	resolved, changed := ".", false
	if filepath.IsAbs(p) {
		resolved = "/"
	}
	for name := range strings.SplitSeq(p, "/") {
		if name == ".." && isLink(resolved) {
			if target, err := filepath.EvalSymlinks(resolved); err == nil {
				resolved, changed = target, true
			}
		}
		resolved = filepath.Join(resolved, name)
	}
	if !changed {
		return p
	}
	return resolved
}

func isLink(p string) bool {
	_, err := os.Readlink(p)
	return err == nil
}

// Clean is like [filepath.Clean].
func Clean(p string) string { return filepath.Clean(Resolve(p)) }

// Join is like [filepath.Join], for a directory that is not "".
func Join(dir, p string) string { return Clean(dir + string(filepath.Separator) + p) }

// Abs is like [filepath.Abs].
func Abs(p string) (string, error) {
	if runtime.GOOS == "windows" || filepath.IsAbs(p) {
		return filepath.Abs(Resolve(p))
	}
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	return Join(dir, p), nil
}
