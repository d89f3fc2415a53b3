package source

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// maxLinks is how many links a path may pass through, the same as the kernel's limit.
const maxLinks = 40

var (
	// resolve returns errEscape for a path that leads out of the source.
	errEscape = sheaf.Invalid.New("the link leads out of the source").WithHint(sheaf.EscapeHint)
	// resolve returns errLoop after maxLinks links.
	errLoop = sheaf.Invalid.New("the link is part of a loop")
)

// followLink returns the state of a link's target. It reads outside the root only with [Config.FollowLinks].
func (s *fileSource) followLink(name string) fileStat {
	st, err := s.dir.stat(name)
	if errors.Is(err, errOutside) {
		// An absolute link, or one through "..", may still end inside.
		var inside string
		if inside, err = s.resolve(name); err == nil {
			st, err = s.dir.stat(inside)
		}
	}
	switch {
	case errors.Is(err, errEscape), errors.Is(err, errOutside):
		return s.outsideStat(name)
	case err != nil:
		return fileStat{kind: sheaf.EntryDangling}
	case st.kind == sheaf.EntryDir:
		if _, st.isLink = s.LinkedDir(name); !st.isLink {
			st.kind = sheaf.EntryDirLink
		}
	case s.leadsToOwnFiles(name):
		return fileStat{kind: sheaf.EntryEscape, isToFile: true}
	}
	return st
}

// resolve returns the path in the root that name leads to, with all links resolved. It reads only links inside the
// root. It compares path elements outside by their spelling alone, so it reveals nothing about other files of this
// machine.
func (s *fileSource) resolve(name string) (string, error) {
	rest := strings.Split(name, "/")
	var resolved []string
	for links := 0; len(rest) > 0; {
		part := rest[0]
		rest = rest[1:]
		switch part {
		case "", ".":
			continue
		case "..":
			if len(resolved) == 0 && s.realPath == "/" {
				continue
			}
			if len(resolved) == 0 {
				remainder, ok := s.trimRoot(filepath.Dir(s.realPath) + "/" + strings.Join(rest, "/"))
				if !ok {
					return "", errEscape
				}
				rest = remainder
				continue
			}
			resolved = resolved[:len(resolved)-1]
			continue
		}
		resolved = append(resolved, part)
		target, err := s.dir.readlink(strings.Join(resolved, "/"))
		if errors.Is(err, errNotLink) { // not a link
			continue
		} else if err != nil {
			return "", err
		}
		links++
		if links > maxLinks {
			return "", errLoop
		}
		resolved = resolved[:len(resolved)-1]
		if strings.HasPrefix(target, "/") {
			remainder, ok := s.trimRoot(target + "/" + strings.Join(rest, "/"))
			if !ok {
				return "", errEscape
			}
			resolved, rest = resolved[:0], remainder
			continue
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return strings.Join(resolved, "/"), nil
}

// trimRoot returns the rest of an absolute path below the root, if the path leads there by its spelling.
func (s *fileSource) trimRoot(path string) (rest []string, ok bool) {
	parts := strings.Split(path, "/")
	if s.realPath == "/" {
		return parts, true
	}
	prefix := ""
	for i, part := range parts {
		switch part {
		case "", ".":
			continue
		case "..":
			// An outside name may be a link, so ".." after it could lead anywhere.
			if !strings.HasPrefix(s.realPath, prefix+"/") {
				return nil, false
			}
			prefix = prefix[:max(0, strings.LastIndexByte(prefix, '/'))]
			continue
		}
		prefix += "/" + part
		if prefix == s.realPath || prefix == s.requestedPath {
			return parts[i+1:], true
		}
	}
	return nil, false
}
