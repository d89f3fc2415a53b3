// Package symlink resolves symbolic links in trees outside a file system: archives, results, directories on IPFS.
package symlink

import (
	"errors"
	"strings"
)

// most is how many links a path may pass through, the same as the kernel's limit.
const most = 40

var (
	// ErrOutside is returned for a path that leads out of its tree.
	ErrOutside = errors.New("it leads out of the tree")
	// ErrCircle is returned for a path that passes through too many links.
	ErrCircle = errors.New("it is part of a loop")
)

// Resolve returns the path that a path leads to, with all links resolved; "." is the root of the tree. The result may
// not exist. read returns the target of the link at a path without links, or "" if there is no link.
func Resolve(path string, read func(path string) (to string, err error)) (string, error) {
	rest := strings.Split(path, "/")
	var at []string
	for links := 0; len(rest) > 0; {
		name := rest[0]
		rest = rest[1:]
		switch name {
		case "", ".":
			continue
		case "..": // after a link, the parent of its target
			if len(at) == 0 {
				return "", ErrOutside
			}
			at = at[:len(at)-1]
			continue
		}
		at = append(at, name)
		to, err := read(strings.Join(at, "/"))
		if err != nil {
			return "", err
		}
		if to == "" {
			continue
		}
		if to[0] == '/' {
			return "", ErrOutside
		}
		if links++; links > most {
			return "", ErrCircle
		}
		at = at[:len(at)-1]
		rest = append(strings.Split(to, "/"), rest...)
	}
	if len(at) == 0 {
		return ".", nil
	}
	return strings.Join(at, "/"), nil
}
