package userfile

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
)

// ExpandHome replaces a leading ~ with the user's home directory. Shells do not expand it after a = or in quotes.
func ExpandHome(p string) string {
	rest, ok := strings.CutPrefix(p, "~")
	home := HomeDir()
	if !ok || home == "" {
		return p
	}
	if rest == "" || os.IsPathSeparator(rest[0]) { // not ~user
		return home + rest
	}
	return p
}

// HomeDir returns the user's home directory, or "" if it is unknown.
func HomeDir() string {
	home, err := os.UserHomeDir()
	if err != nil || !filepath.IsAbs(home) {
		return ""
	}
	return home
}

// RelativePath returns the slash-separated path of a file relative to dir, and whether the file is under dir.
func RelativePath(dir, file string) (string, bool) {
	dir, _ = hostpath.Abs(dir) // without a working directory, only absolute paths can be compared
	file, _ = hostpath.Abs(file)
	treePath, ok := source.TreePath(sheaf.Input{Source: dir, Mount: "/"}, file)
	return strings.TrimPrefix(treePath, "/"), ok
}

// RealPath returns an absolute path without links, or "" if it does not exist.
func RealPath(path string) string {
	if !filepath.IsAbs(path) {
		cwd, err := os.Getwd()
		if err != nil {
			return ""
		}
		path = cwd + string(filepath.Separator) + path // Join would resolve .. without regard to links
	}
	path, _ = filepath.EvalSymlinks(path) // "" on errors
	return path
}
