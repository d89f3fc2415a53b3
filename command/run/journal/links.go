package journal

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/userfile"
)

// addTree adds the files below a directory, and those behind its links to directories, as long as these have at most maxListed entries
// together. A link that is not followed counts as a file itself, so that another target is a change.
func (s *fileSet) addTree(root string) {
	links := linkWalk{budget: maxListed}
	_ = filepath.WalkDir(root+string(filepath.Separator), func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return nil //nolint:nilerr // tasks cannot read it either
		}
		switch info, err := os.Stat(name); {
		case err != nil:
		case info.Mode().IsRegular():
			s.add(name, info)
		case info.IsDir():
			links.found = nil
			if links.follow(name, nil); links.budget < 0 {
				links.found, s.unfollowed = []string{name}, append(s.unfollowed, name)
			}
			for _, path := range links.found {
				s.addLinked(path)
			}
		}
		return nil
	})
}

// addLinked adds a regular file, or a link to a directory.
func (s *fileSet) addLinked(path string) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		s.add(path, info)
	} else if info, err := os.Lstat(path); err == nil && info.Mode()&fs.ModeSymlink != 0 && isDir(path) {
		s.add(path, info)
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
	if target == "" || isCommon(target) || slices.ContainsFunc(from, func(dir string) bool { return isWithin(dir, target) }) {
		w.found = append(w.found, link)
		return
	}
	if w.budget < 0 {
		return
	}
	_ = filepath.WalkDir(link+string(filepath.Separator), func(name string, e fs.DirEntry, err error) error {
		if w.budget--; w.budget < 0 {
			return fs.SkipAll
		}
		switch {
		case err != nil, e.IsDir(): // after an error, tasks cannot read it either
		case !e.Type().IsRegular() && isDir(name):
			w.follow(name, from)
		default:
			w.found = append(w.found, name)
		}
		return nil
	})
}

// noteUnfollowed notes the links whose files are not compared.
func (j *Journal) noteUnfollowed(files *fileSet) {
	for _, link := range files.unfollowed {
		j.named.tooLarge.add(link)
	}
}
