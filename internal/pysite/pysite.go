// Package pysite recognizes Python's environments and finds the source directories of editable installs, without running Python.
package pysite

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	// finderTable matches the lines in which a finder of setuptools maps modules to paths, and finderPath those paths.
	finderTable = regexp.MustCompile(`(?m)^(MAPPING|NAMESPACES)\b.*`)
	finderPath  = regexp.MustCompile(`'(/[^']+)'|"(/[^"]+)"`)
)

// EnvironmentMarkers are the entries that make a directory a virtualenv or a conda environment.
var EnvironmentMarkers = []string{"pyvenv.cfg", "conda-meta"}

// IsEnvironment reports whether a directory has one of EnvironmentMarkers.
func IsEnvironment(dir string) bool {
	return slices.ContainsFunc(EnvironmentMarkers, func(marker string) bool {
		_, err := os.Lstat(filepath.Join(dir, marker))
		return err == nil
	})
}

// EnvironmentDirs returns the editable installs of the virtualenv or conda environment that a program belongs to, if there is one.
func EnvironmentDirs(program string) []string {
	bin := filepath.Dir(program)
	if filepath.Base(bin) != "bin" || !IsEnvironment(filepath.Dir(bin)) {
		return nil
	}
	return editableDirs(filepath.Dir(bin), "lib/*/site-packages")
}

// UserDirs returns the editable installs of the user's site, for all versions of Python.
func UserDirs(getenv func(string) string) []string {
	home := getenv("HOME")
	return append(editableDirs(cmp.Or(getenv("PYTHONUSERBASE"), filepath.Join(home, ".local")), "lib/*/site-packages"),
		editableDirs(filepath.Join(home, "Library", "Python"), "*/lib/python/site-packages")...)
}

// editableDirs returns the directories that .pth files and finders add to the sites that match a glob below root.
func editableDirs(root, sites string) (dirs []string) {
	names, _ := fs.Glob(os.DirFS(root), sites+"/*.p[ty]*") // the glob is valid
	for _, name := range names {
		file := filepath.Join(root, name)
		site, isList := filepath.Dir(file), filepath.Ext(file) == ".pth"
		if !isList && !strings.HasPrefix(filepath.Base(file), "__editable__") {
			continue
		}
		text, _ := os.ReadFile(file) // Python cannot read it either
		var paths []string
		if isList {
			paths = strings.Split(string(text), "\n") // comments and imports name no directory
		}
		for _, m := range finderPath.FindAllStringSubmatch(strings.Join(finderTable.FindAllString(string(text), -1), "\n"), -1) {
			paths = append(paths, m[1]+m[2])
		}
		for _, path := range paths {
			if path = strings.TrimSpace(path); !filepath.IsAbs(path) {
				path = filepath.Join(site, path)
			}
			if _, err := os.Stat(path + ".py"); err == nil && !isList { // a single module
				path = filepath.Dir(path)
			}
			if info, err := os.Stat(path); err == nil && info.IsDir() && !strings.HasPrefix(path, site) {
				dirs = append(dirs, filepath.Clean(path))
			}
		}
	}
	return dirs
}
