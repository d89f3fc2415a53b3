package jobdef

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// maxBinds bounds the mounts of a container, each of which delays its start.
	maxBinds = 256
	// maxLinks is the kernel's limit of symbolic links in one path.
	maxLinks = 40
)

// imageDirs are top-level directories that belong to an image. Of the host's, a container gets only the files that it needs.
var imageDirs = []string{"bin", "dev", "etc", "lib", "lib64", "proc", "sbin", "sys", "usr"}

// bindSet is the paths of the host that a container sees at the same place.
type bindSet struct {
	cwd   string
	paths map[string]bool
	plain map[string]bool // directories that are known to be no links
}

func newBindSet() (*bindSet, error) {
	cwd, err := os.Getwd()
	if err == nil {
		cwd, err = filepath.EvalSymlinks(cwd)
	}
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	return &bindSet{cwd: cwd, paths: map[string]bool{cwd: true}, plain: map[string]bool{}}, nil
}

// add makes a path work in the container, if it exists. A file comes with its directory, because commands such as gzip write beside it.
func (s *bindSet) add(name string) {
	if name != "" && len(s.paths) <= maxBinds {
		s.follow(s.cwd, name, maxLinks)
	}
}

func (s *bindSet) follow(base, name string, links int) {
	if !filepath.IsAbs(name) {
		name = filepath.Join(base, name)
	}
	name = filepath.Clean(name)
	root := name
	for !s.paths[root] && root != filepath.Dir(root) {
		root = filepath.Dir(root)
	}
	if !s.paths[root] {
		info, err := os.Stat(name)
		if err != nil || name == root {
			return
		}
		top, _, _ := strings.Cut(name[1:], "/")
		if info.IsDir() || filepath.Dir(name) == root || slices.Contains(imageDirs, top) {
			s.paths[name] = true
			return
		}
		root = filepath.Dir(name)
		s.paths[root] = true
	}
	// Links below a mount are resolved in the container.
	for end := len(root) + 1; end <= len(name) && links > 0; end++ {
		prefix := name[:end]
		endsElement := end == len(name) || name[end] == '/'
		if !endsElement || s.plain[prefix] {
			continue
		}
		if target, err := os.Readlink(prefix); err == nil {
			s.follow(filepath.Dir(prefix), target, links-1)
			s.follow(filepath.Dir(prefix), target+name[end:], links-1)
			return
		}
		if end < len(name) {
			s.plain[prefix] = true
		}
	}
}
