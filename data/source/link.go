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
	errEscape = sheaf.Invalid.New("the link leads out of the source").WithHint("put the file itself there, or widen the source")
	// resolve returns errLoop after maxLinks links.
	errLoop = sheaf.Invalid.New("the link is part of a loop")
)

// follow returns the state of a link's target, without looking outside the root.
func (s *fileSource) follow(name string) fileStat {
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
		return fileStat{kind: sheaf.EntryEscape}
	case err != nil:
		return fileStat{kind: sheaf.EntryDangling}
	case st.kind == sheaf.EntryDir:
		st.kind = sheaf.EntryDirLink
	}
	return st
}

// resolve returns the path in the root that name leads to, with all links resolved. It reads only links inside the
// root. It compares path elements outside by their spelling alone, so it reveals nothing about other files of this
// machine.
func (s *fileSource) resolve(name string) (string, error) {
	rest := strings.Split(name, "/")
	var at []string
	for links := 0; len(rest) > 0; {
		part := rest[0]
		rest = rest[1:]
		switch part {
		case "", ".":
			continue
		case "..":
			if len(at) == 0 && s.real == "/" {
				continue
			}
			if len(at) == 0 {
				back, ok := s.reenter(filepath.Dir(s.real) + "/" + strings.Join(rest, "/"))
				if !ok {
					return "", errEscape
				}
				rest = back
				continue
			}
			at = at[:len(at)-1]
			continue
		}
		at = append(at, part)
		target, err := s.dir.readlink(strings.Join(at, "/"))
		if errors.Is(err, errNoLink) { // not a link
			continue
		} else if err != nil {
			return "", err
		}
		if links++; links > maxLinks {
			return "", errLoop
		}
		at = at[:len(at)-1]
		if strings.HasPrefix(target, "/") {
			back, ok := s.reenter(target + "/" + strings.Join(rest, "/"))
			if !ok {
				return "", errEscape
			}
			at, rest = at[:0], back
			continue
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return strings.Join(at, "/"), nil
}

// reenter returns the rest of an absolute path below the root, if the path leads there by its spelling.
func (s *fileSource) reenter(path string) (rest []string, ok bool) {
	parts := strings.Split(path, "/")
	if s.real == "/" {
		return parts, true
	}
	here := ""
	for i, part := range parts {
		switch part {
		case "", ".":
			continue
		case "..":
			// An outside name may be a link, so ".." after it could lead anywhere.
			if !strings.HasPrefix(s.real, here+"/") {
				return nil, false
			}
			here = here[:max(0, strings.LastIndexByte(here, '/'))]
			continue
		}
		if here += "/" + part; here == s.real || here == s.given {
			return parts[i+1:], true
		}
	}
	return nil, false
}
