package preset

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	projectTable   = regexp.MustCompile(`(?m)^\s*\[project\]`)
	workspaceTable = regexp.MustCompile(`(?m)^\s*\[tool\.uv\.workspace\]`)
)

// addParentSettings adds the files that uv would find in parent directories, as if they were in p.dir.
func (p *Preset) addParentSettings() {
	start, _ := filepath.Abs(p.dir) // without it, there are no parents
	if resolved, err := filepath.EvalSymlinks(start); err == nil {
		start = resolved
	}
	dirs := []string{start}
	for dir := start; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		dirs = append(dirs, filepath.Dir(dir))
	}
	// nearest returns the index of the first directory with a file that matches table, if that is set, or len(dirs).
	nearest := func(name string, table *regexp.Regexp) int {
		for i, dir := range dirs {
			if text, err := p.read(filepath.Join(dir, name)); err == nil && (table == nil || table.MatchString(text)) {
				return i
			}
		}
		return len(dirs)
	}
	add := func(i int, name string) {
		if i == 0 || i == len(dirs) {
			return
		}
		from := filepath.Join(dirs[i], name)
		text, _ := p.read(from) // nearest has read it
		if p.has(name) || slices.ContainsFunc(linkedDirs(text), isRelative) {
			p.Unsent = append(p.Unsent, from)
			return
		}
		p.Files, p.Parents = append(p.Files, File{Path: name, From: from}), append(p.Parents, from)
		_ = p.addLinkedDirs(dirs[i], linkedDirs(text)) // only relative paths fail
	}
	if own, shared := nearest("uv.toml", nil), nearest("pyproject.toml", uvTable); own <= shared {
		add(own, "uv.toml")
	} else {
		add(shared, "pyproject.toml")
	}
	root := nearest("pyproject.toml", workspaceTable)
	if root == len(dirs) {
		root = nearest("pyproject.toml", projectTable)
	}
	if i := nearest(".python-version", nil); i <= root {
		add(i, ".python-version")
	}
}

// isRelative reports whether a quoted location is a relative path.
func isRelative(quoted string) bool {
	name := localPath(strings.Trim(quoted, `"'`))
	return name != "" && !filepath.IsAbs(name)
}
