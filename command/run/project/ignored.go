package project

import (
	"cmp"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

var (
	// litterName matches what editors, desktops and interpreters leave behind.
	litterName = regexp.MustCompile(`^(\.git|\.DS_Store|Thumbs\.db|\.idea|\.vscode|\.coverage|.*(\.py[co]|\.sw[op]|~))$`)
	configName = regexp.MustCompile(`(?i)conf|settings|local|\.env|rc$|\.(ini|cfg|toml|ya?ml|json|mk|properties|py|sh|r)$`)
)

// ignoredEntry is a file that the rules exclude, or a directory that was not searched.
type ignoredEntry struct {
	path  string
	group string // the uppermost ignored directory, or else path
	size  int64
}

// NoteInstalled notes a file that a setup gets, so that Warnings omits it, and with links also the links that lead to it.
func (t *Tree) NoteInstalled(name string, links bool) {
	p := t.literalPath(name)
	t.installed[p] = true
	for ; links && !isAncestor(p) && p != path.Dir(p); p = path.Dir(p) {
		t.installed[p] = true
	}
}

// noteBehind notes for Warnings an ignored entry that no run has returned, unless the user evidently does not want it to travel.
func (w *walker) noteBehind(p, group string, info fs.FileInfo) {
	name := path.Base(p)
	if litterName.MatchString(name) || litterName.MatchString(path.Base(group)) || sheaf.IsCache(name) ||
		w.isStream(info) || w.installed[p] && !info.IsDir() ||
		w.rules.forbids(w.local(p), info.IsDir()) {
		return
	}
	w.ignored = append(w.ignored, ignoredEntry{p, group, info.Size()})
}

// ignoredBehind returns the ignored files that no task gets: first those that look like settings, because a program that misses them rarely
// fails, and then the smallest. A directory stands for several of its files.
func (t *Tree) ignoredBehind() (names examples) {
	groups := map[string]ignoredEntry{}
	for _, e := range t.ignored {
		if _, sent := t.entries[e.path]; sent {
			continue
		}
		if other, ok := groups[e.group]; ok && other.path != e.path {
			e.path, e.size = e.group+"/", e.size+other.size
		}
		groups[e.group] = e
	}
	rank := func(e ignoredEntry) int {
		if configName.MatchString(strings.TrimSuffix(e.path, "/")) {
			return 0
		}
		return 1
	}
	var ranked [2][]ignoredEntry
	for e := range maps.Values(groups) {
		ranked[rank(e)] = append(ranked[rank(e)], e)
	}
	for _, list := range ranked {
		slices.SortFunc(list, func(a, b ignoredEntry) int { return cmp.Or(cmp.Compare(a.size, b.size), cmp.Compare(a.path, b.path)) })
		for _, e := range list {
			names.add(e.path)
		}
	}
	return names
}
