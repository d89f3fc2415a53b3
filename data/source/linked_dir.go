package source

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// outsideFile returns the file or directory that name leads to, also outside the root, if [Config.FollowLinks] applies to it.
// Otherwise info is nil.
func (s *fileSource) outsideFile(name string) (host string, info fs.FileInfo) {
	if !s.config.FollowLinks || s.access.user != 0 {
		return "", nil
	}
	host, err := filepath.EvalSymlinks(filepath.Join(s.realPath, name))
	if err != nil || !s.config.allows(host) || s.config.checkExceptions(host) != nil {
		return "", nil
	}
	if s.config.MayFollow != nil && !sheaf.PathWithin(host, s.realPath) && !s.config.MayFollow(s.realPath, host) {
		return "", nil
	}
	info, err = os.Lstat(host)
	if err != nil || !info.Mode().IsRegular() && (!info.IsDir() || !s.config.FollowDirLinks) {
		return "", nil
	}
	return host, info
}

// FollowsLinkOut reports whether a mount of the root would differ from the listing: a link leads out of the root, or the listing leaves out
// a result. It looks once.
func (s *fileSource) FollowsLinkOut() bool {
	if len(s.leftOut) > 0 {
		return true
	}
	s.findLinkOut.Do(func() {
		_ = filepath.WalkDir(s.realPath, func(host string, e fs.DirEntry, err error) error { // returns no error
			if !s.config.FollowLinks || s.hasLinkOut {
				return fs.SkipAll
			}
			if err == nil && e.Type() == fs.ModeSymlink {
				name := strings.TrimPrefix(host[len(s.realPath):], "/")
				if _, err := s.resolve(name); errors.Is(err, errEscape) {
					_, info := s.outsideFile(name)
					s.hasLinkOut = info != nil
				}
			}
			return nil
		})
	})
	return s.hasLinkOut
}

// outsideStat returns the state of a path that leads out of the root.
func (s *fileSource) outsideStat(name string) fileStat {
	host, info := s.outsideFile(name)
	switch {
	case info != nil && info.IsDir() && (s.closesCycle(name, host) || s.leadsToOwnFiles(name)):
		return fileStat{kind: sheaf.EntryDirLink}
	case info != nil && s.leadsToOwnFiles(name):
		return fileStat{kind: sheaf.EntryEscape, isToFile: true}
	case info != nil:
		return newFileStat(info)
	case s.access.user != 0: // its tasks may not learn about other files
		return fileStat{kind: sheaf.EntryEscape}
	}
	info, err := os.Stat(filepath.Join(s.realPath, name))
	if s.config.FollowDirLinks && err != nil && !errors.Is(err, fs.ErrPermission) {
		return fileStat{kind: sheaf.EntryDangling}
	}
	return fileStat{kind: sheaf.EntryEscape, isToFile: err == nil && !info.IsDir()}
}

// closesCycle reports whether host, the directory that name leads to, contains a directory on the way to name.
func (s *fileSource) closesCycle(name, host string) bool {
	for name != "." {
		name = path.Dir(name)
		if dir, err := filepath.EvalSymlinks(filepath.Join(s.realPath, name)); err != nil || sheaf.PathWithin(dir, host) {
			return true
		}
	}
	return false
}

// leadsToOwnFiles reports whether name leads into or above one of [Config.Unfollowed], unless the source itself is in that one.
func (s *fileSource) leadsToOwnFiles(name string) bool {
	if len(s.unfollowed) == 0 {
		return false
	}
	host := resolveLinks(filepath.Join(s.realPath, name))
	return slices.ContainsFunc(s.unfollowed, func(own string) bool { return sheaf.PathWithin(host, own) || sheaf.PathWithin(own, host) })
}

// LinkedDir returns the directory that listings have at name, if they reach it by a link.
func (s *fileSource) LinkedDir(name string) (host string, ok bool) {
	if !s.config.FollowDirLinks {
		return "", false
	}
	host, info := s.outsideFile(name)
	return host, info != nil && info.IsDir() && host != filepath.Join(s.realPath, name) &&
		!s.closesCycle(name, host) && !s.leadsToOwnFiles(name)
}

// readAnyDir is like readDir, also for a [fileSource.LinkedDir].
func (s *fileSource) readAnyDir(name string, scratch []byte) (*dirListing, error) {
	l, err := s.readDir(name, scratch)
	if err == nil {
		return l, nil
	}
	host, ok := s.LinkedDir(name)
	if !ok {
		return nil, err
	}
	dir, err := openPortableRoot(host)
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }() // only read
	l, err = readRootDir(dir, "", func(link string) fileStat { return s.followLink(joinPath(name, link)) })
	if err != nil || s.config.MayFollow == nil || sheaf.PathWithin(host, s.realPath) {
		return l, err
	}
	for i := range l.items { // the link may not bring a file that a link of its own could not
		if item := &l.items[i]; !s.config.MayFollow(s.realPath, filepath.Join(host, l.name(i))) {
			item.fileStat = fileStat{kind: sheaf.EntryEscape, isToFile: item.kind != sheaf.EntryDir}
		}
	}
	return l, nil
}

// LeavesOut reports whether the directory at rel is one of [Config.LeftOut].
func (s *fileSource) LeavesOut(rel string) bool { return slices.Contains(s.leftOut, rel) }
