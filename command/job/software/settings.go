package software

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	projectTable   = lazy.Regexp(`(?m)^\s*\[project\]`)
	workspaceTable = lazy.Regexp(`(?m)^\s*\[tool\.uv\.workspace\]`)
)

// addParentSettings adds the files that uv would find in parent directories, as if they were in p.dir.
func (p *Preset) addParentSettings() {
	dirs := withParents(p.dir)
	// nearest returns the index of the first directory with a file that matches table, if that is set. Without one it returns len(dirs).
	nearest := func(name string, table lazy.Pattern) int {
		for i, dir := range dirs {
			text, err := p.read(filepath.Join(dir, name))
			if err == nil && (table == nil || table.MatchString(text)) {
				return i
			}
		}
		return len(dirs)
	}
	add := func(i int, name string) {
		if i > 0 && i < len(dirs) {
			p.addFromParent(dirs[i], name)
		}
	}

	// uv reads the nearest settings. In one directory, uv.toml wins over pyproject.toml.
	uvToml, pyproject := nearest("uv.toml", nil), nearest("pyproject.toml", uvTable)
	if uvToml <= pyproject {
		add(uvToml, "uv.toml")
	} else {
		add(pyproject, "pyproject.toml")
	}

	// It looks for .python-version up to the root of the workspace or the project.
	root := nearest("pyproject.toml", workspaceTable)
	if root == len(dirs) {
		root = nearest("pyproject.toml", projectTable)
	}
	if version := nearest(".python-version", nil); version <= root {
		add(version, ".python-version")
	}
}

// withParents returns the real path of dir, followed by its parents up to the root.
func withParents(dir string) []string {
	dir, _ = filepath.Abs(dir) // "" if the working directory is gone
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	dirs := []string{dir}
	for dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		dirs = append(dirs, dir)
	}
	return dirs
}

// addFromParent adds a file of a parent directory. It is not sent if the project has a file of that name, or if it has relative paths,
// which would mean something else in the project's directory.
func (p *Preset) addFromParent(dir, name string) {
	from := filepath.Join(dir, name)
	text, _ := p.read(from) // the search has read it before
	if p.has(name) || slices.ContainsFunc(linkedDirs(text), isRelative) {
		p.Unsent = append(p.Unsent, from)
		return
	}
	p.Files = append(p.Files, File{Path: name, From: from})
	p.Parents = append(p.Parents, from)
	_ = p.addLinkedDirs(dir, linkedDirs(text)) // only relative paths can fail
}

// isRelative reports whether a quoted location is a relative path.
func isRelative(quoted string) bool {
	name := localPath(strings.Trim(quoted, `"'`))
	return name != "" && !filepath.IsAbs(name)
}
