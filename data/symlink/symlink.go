// Package symlink resolves symbolic links in trees outside a file system: archives, results, directories on IPFS.
package symlink

import (
	"errors"
	"strings"
)

// maxLinks is how many links a path may pass through, the same as the kernel's limit.
const maxLinks = 40

var (
	// ErrOutside is returned for a path that leads out of its tree.
	ErrOutside = errors.New("it leads out of the tree")
	// ErrLoop is returned for a path that passes through too many links.
	ErrLoop = errors.New("it is part of a loop")
)

// Resolve returns the path that a path leads to, with all links resolved; "." is the root of the tree. The result may
// not exist. read returns the target of the link at a path without links, or "" if there is no link.
func Resolve(path string, read func(path string) (target string, err error)) (string, error) {
	rest := strings.Split(path, "/")
	var resolved []string
	for links := 0; len(rest) > 0; {
		name := rest[0]
		rest = rest[1:]
		switch name {
		case "", ".":
			continue
		case "..": // after a link, the parent of its target
			if len(resolved) == 0 {
				return "", ErrOutside
			}
			resolved = resolved[:len(resolved)-1]
			continue
		}
		resolved = append(resolved, name)
		target, err := read(strings.Join(resolved, "/"))
		if err != nil {
			return "", err
		}
		if target == "" {
			continue
		}
		if target[0] == '/' {
			return "", ErrOutside
		}
		links++
		if links > maxLinks {
			return "", ErrLoop
		}
		resolved = resolved[:len(resolved)-1]
		rest = append(strings.Split(target, "/"), rest...)
	}
	if len(resolved) == 0 {
		return ".", nil
	}
	return strings.Join(resolved, "/"), nil
}
