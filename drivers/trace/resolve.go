package trace

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxLinks is the number of links after which Linux gives up on a path.
const maxLinks = 40

// resolve returns a path without links, and notes each link on the way as an input. It follows a link at the end only with follow, and
// notes that one with use. A path that is ignored as it is spelled stays as it is.
func (r *recorder) resolve(n name, follow bool, use deps.Use) name {
	if n.path == "" {
		return n
	}
	budget := maxLinks
	n.path = r.resolvePath(n.path, follow, use, &budget)
	return n
}

func (r *recorder) resolvePath(path string, follow bool, use deps.Use, budget *int) string {
	if clean := filepath.Clean(path); !strings.Contains(path, "/..") && !r.scope.Counts(clean, use) {
		if target := r.followOwnLink(clean, follow, budget); target != "" {
			return r.resolvePath(target, follow, use, budget)
		}
		return clean
	}
	dir, base := filepath.Split(path)
	if base == "" || base == "." || base == ".." {
		return r.resolveDir(path, budget)
	}
	dir = r.resolveDir(dir, budget)
	path = filepath.Join(dir, base)
	if !follow {
		return path
	}
	target := r.readLink(path, use, budget)
	if target == "" {
		return path
	}
	return r.resolvePath(absolute(dir, target), true, use&^deps.InPath, budget)
}

// followOwnLink follows the first link on a clean path in the directory of a job's task, which may lead to files that count. Without
// one it returns "".
func (r *recorder) followOwnLink(path string, follow bool, budget *int) string {
	if !r.isScratch(path) {
		return ""
	}
	for dir, rest := r.dir, path[len(r.dir):]; rest != ""; {
		element, _, _ := strings.Cut(rest[1:], "/")
		rest = rest[1+len(element):]
		if rest == "" && !follow {
			break
		}
		if target := r.readLink(dir+"/"+element, 0, budget); target != "" {
			return absolute(dir, target) + rest
		}
		dir += "/" + element
	}
	return ""
}

// resolveDir resolves all elements of a path. What follows one that does not exist is only cleaned.
func (r *recorder) resolveDir(dir string, budget *int) string {
	dir = strings.TrimRight(dir, "/")
	if dir == "" {
		return "/"
	}
	if resolved, known := r.dirs[dir]; known {
		return resolved
	}
	parent, base := filepath.Split(dir)
	parent = r.resolveDir(parent, budget)
	if base == ".." { // the path leads on only if this is a directory
		r.find(name{path: parent}, 0)
	}
	path := filepath.Join(parent, base)
	resolved := path
	if target := r.readLink(path, 0, budget); target != "" {
		resolved = r.resolveDir(absolute(parent, target), budget)
	}
	if r.kindAt(resolved) == deps.Dir {
		r.dirs[dir], r.dirs[path] = resolved, resolved
	}
	return resolved
}

// readLink notes a link and returns its target. It returns "" for anything else.
func (r *recorder) readLink(path string, use deps.Use, budget *int) string {
	if e := r.entries[path]; *budget == 0 || e != nil && !e.mayWrite() && e.first.Kind != deps.Link {
		return ""
	}
	if deps.IsVirtual(path) { // the tracer has other links there, and may read more of them
		return ""
	}
	target, err := os.Readlink(r.hostPath(path))
	if err != nil {
		return ""
	}
	*budget--
	r.find(name{path: path}, use)
	return target
}

// resolveInRoot resolves the path of a call that treats a directory as the root, and notes each link on the way.
func (r *recorder) resolveInRoot(root, rest string, follow bool) name {
	inner, budget := "/", maxLinks
	for rest != "" {
		var element string
		element, rest, _ = strings.Cut(rest, "/")
		next, target := filepath.Join(inner, element), ""
		if rest != "" || follow {
			target = r.readLink(filepath.Join(root, next), 0, &budget)
		}
		switch {
		case target == "":
			inner = next
		case filepath.IsAbs(target):
			inner, rest = "/", target+"/"+rest
		default:
			rest = target + "/" + rest
		}
	}
	return name{filepath.Join(root, inner), true}
}

// absolute is like filepath.Join, which would resolve .. before the links.
func absolute(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return strings.TrimSuffix(dir, "/") + "/" + path
}
