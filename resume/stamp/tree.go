package stamp

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/sheaf/toolpath"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// StatTarget is like os.Stat. If the last element of the path is a link, it also returns the path without links.
func StatTarget(path string) (info fs.FileInfo, target string, err error) {
	name := strings.TrimRight(path, "/") // Lstat would follow the link
	info, err = netfs.Lstat(name)
	if err == nil && info.Mode().Type() == fs.ModeSymlink {
		target, _ = filepath.EvalSymlinks(name) // Stat reports a link that leads nowhere
	} else if name == path {
		return info, "", err
	}
	info, err = netfs.Stat(path)
	return info, target, err
}

// addLink adds where a path leads, unless it is no link. Even an identical copy has another real path, and other files beside it.
func (s *Set) addLink(path, target string) {
	if target != "" {
		s.addName(s.name(path) + "\x00" + target)
	}
}

// addTree adds the files below a directory, and those behind its links to directories, as long as these have at most MaxListed entries
// together. A link that is not followed counts as a file itself, so that another target is a change.
func (s *Set) addTree(root string) {
	links := linkWalk{budget: runpath.MaxListed}
	_ = filepath.WalkDir(root+string(filepath.Separator), func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // tasks cannot read it either
		}
		if s.options.Skip != nil && s.options.Skip(name) {
			return nil
		}
		if e.IsDir() {
			return s.addSubdir(name, name == root+string(filepath.Separator))
		}
		switch info, target, err := StatTarget(name); {
		case err != nil:
			s.AddTarget(name)
		case info.Mode().IsRegular():
			s.add(name, info)
			s.addLink(name, target)
		case info.IsDir():
			s.addLink(name, target)
			links.found = nil
			links.follow(name, nil)
			if links.budget < 0 {
				links.found = []string{name}
			}
			for _, path := range links.found {
				s.addLinked(path)
			}
		}
		return nil
	})
}

func isSkippedDir(name string) bool {
	return toolpath.Unstamped.Has(name) || workdir.IsSkipped(name)
}

// addSubdir adds the name of a directory, which may be empty, or returns fs.SkipDir for a cache.
func (s *Set) addSubdir(path string, isRoot bool) error {
	if isRoot {
		return nil
	}
	if isSkippedDir(filepath.Base(path)) {
		return fs.SkipDir
	}
	s.addName(s.name(path))
	return nil
}

// AddTarget adds where a link points, for those that lead to no file.
func (s *Set) AddTarget(path string) {
	if target, err := os.Readlink(path); err == nil {
		s.addName(s.name(path) + "\x00" + target)
	}
}

// addName adds an entry that has no content. Its times do not count: those of a directory change with each temporary file.
func (s *Set) addName(name string) {
	s.names = deps.Mix(s.names, xxh3.HashString(name))
	s.Stamp.Visible = deps.Mix(s.Stamp.Visible, s.names)
}

// addLinked adds a regular file, a directory, or a link.
func (s *Set) addLinked(path string) {
	if info, target, err := StatTarget(path); err == nil && info.Mode().IsRegular() {
		s.add(path, info)
		s.addLink(path, target)
	} else if err != nil {
		s.AddTarget(path)
	} else if link, err := netfs.Lstat(path); err == nil && link.IsDir() {
		s.addName(s.name(path))
	} else if err == nil && info.IsDir() {
		s.add(path, link)
	}
}

// linkWalk lists the files behind links to directories.
type linkWalk struct {
	budget int // negative once there are too many entries
	found  []string
}

// follow lists the files behind a link, or the link itself if it leads to the system's directories, or back to above itself or one of
// the links that led to it. from has the real directories of those.
func (w *linkWalk) follow(link string, from []string) {
	target, from := userfile.RealPath(link), append(slices.Clip(from), userfile.RealPath(filepath.Dir(link)))
	leadsBack := slices.ContainsFunc(from, func(dir string) bool { return runpath.IsWithin(dir, target) })
	if target == "" || runpath.IsCommon(target) || leadsBack {
		w.found = append(w.found, link)
		return
	}
	if w.budget < 0 {
		return
	}
	_ = filepath.WalkDir(link+string(filepath.Separator), func(name string, e fs.DirEntry, err error) error {
		w.budget--
		if w.budget < 0 {
			return fs.SkipAll
		}
		switch {
		case err != nil: // tasks cannot read it either
		case e.IsDir() && isSkippedDir(e.Name()):
			return fs.SkipDir
		case e.Type() == fs.ModeSymlink && runpath.IsDir(name):
			w.follow(name, from)
		default:
			w.found = append(w.found, name)
		}
		return nil
	})
}
