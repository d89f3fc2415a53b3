package project

import (
	"cmp"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/outdir"
)

// These bound the search of ignored directories, which may hold all the user's data.
const maxIgnoredDirs, maxIgnoredEntries = 200, 10_000

// result is a file that an earlier run has returned.
type result struct {
	path string
	info fs.FileInfo
}

// addTracked adds the files that Git tracks although .gitignore matches them. Without Git there are none.
func (w *walker) addTracked() error {
	if !w.ignoredAny || !hasMarker(w.rules.top, []string{".git"}) {
		return nil
	}
	cmd := exec.Command("git", "ls-files", "-z", "--cached", "--ignored", "--exclude-standard")
	cmd.Dir = w.local(w.root)
	out, _ := cmd.Output()
	for name := range strings.FieldsFuncSeq(string(out), func(r rune) bool { return r == 0 }) {
		p := w.path(path.Join(w.root, name))
		info, err := os.Lstat(w.local(p))
		for dir := p; err == nil && dir != w.root && !isAncestor(dir); dir = path.Dir(dir) {
			if w.omitted[dir] || dir != p && isToolDir(w.local(dir)) {
				err = fs.ErrNotExist
			}
		}
		if _, known := w.entries[p]; err != nil || known || info.IsDir() || w.rules.forbids(w.local(p), false) || w.leadsToSecret(p) {
			continue
		}
		if err := w.addIncluded(p, info); err != nil {
			return err
		}
	}
	return nil
}

// searchIgnored adds the ignored directories without their content, the upper ones first, and finds the results in them.
func (w *walker) searchIgnored() {
	left := maxIgnoredEntries
	for i := 0; i < min(len(w.ignoredDirs), maxIgnoredDirs); i++ {
		dir := w.ignoredDirs[i]
		f, err := os.Open(w.local(dir))
		if err != nil {
			continue
		}
		w.dirs[dir] = true
		var list []fs.DirEntry
		if left > 0 && !w.rules.forbids(w.local(dir), true) {
			list, _ = f.ReadDir(left) // as much as can be read
		}
		_ = f.Close() // only read
		left -= len(list)
		for _, e := range list {
			p := path.Join(dir, e.Name())
			if w.omitted[p] || strings.HasPrefix(e.Name(), outdir.StagingPrefix) || !e.IsDir() && w.history.isEmpty() {
				continue
			}
			if info, err := e.Info(); err == nil {
				w.noteIgnored(p, info)
			}
		}
	}
}

// noteIgnored notes an entry that the rules exclude.
func (w *walker) noteIgnored(p string, info fs.FileInfo) {
	w.ignoredAny = true
	if info.IsDir() && !isToolDir(w.local(p)) && !isSecret(w.local(p), info) {
		w.ignoredDirs = append(w.ignoredDirs, p)
	} else if !info.IsDir() && w.history.hasPath(p) && !w.rules.forbids(w.local(p), false) {
		w.results = append(w.results, result{p, info})
	}
}

// addResults adds what earlier runs have returned, the smallest first, as long as the project stays within its limits.
func (w *walker) addResults() error {
	slices.SortFunc(w.results, func(a, b result) int {
		return cmp.Or(cmp.Compare(a.info.Size(), b.info.Size()), cmp.Compare(a.path, b.path))
	})
	for _, r := range w.results {
		if _, known := w.entries[r.path]; known || w.isRepeated(r.path, r.info) {
			continue
		}
		if w.rules.limited && (len(w.added) >= maxFiles || w.bytes+r.info.Size() > maxBytes) {
			if !w.targets[r.path] {
				w.leftResults.add(r.path)
			}
		} else if err := w.addIncluded(r.path, r.info); err != nil {
			return err
		}
	}
	return nil
}

// NoteResult notes a file that a task has returned through {out}.
func (t *Tree) NoteResult(name string) {
	if info, err := os.Lstat(name); err == nil && !info.IsDir() {
		t.history.add(t.path(name), info, 0)
	}
}

// Repeat notes a partition of this run. The files that it has created in an earlier run stay behind.
func (t *Tree) Repeat(author Author) { t.repeated[author] = true }

func (t *Tree) isRepeated(p string, info fs.FileInfo) bool {
	author, _ := t.history.find(p, info)
	return t.repeated[author]
}

// AddSiblings is AddItem for up to limit small files that are named after an item and lie beside it, such as a.log for a.txt, and that do
// not travel otherwise. A task may append to them.
func (t *Tree) AddSiblings(item string, limit int) (own []string) {
	dir, name := path.Split(t.path(item))
	stem := func(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }
	if t.siblings[dir] == nil {
		t.siblings[dir] = map[string][]string{}
		list, _ := os.ReadDir(t.local(dir)) // the task does not have to read it
		for _, e := range list {
			p := dir + e.Name()
			if _, known := t.entries[p]; !known && !t.omitted[p] && !t.targets[p] && e.Type().IsRegular() && stem(e.Name()) != "" {
				t.siblings[dir][stem(e.Name())] = append(t.siblings[dir][stem(e.Name())], p)
			}
		}
	}
	for _, p := range slices.Compact(slices.Concat(t.siblings[dir][stem(name)], t.siblings[dir][name])) {
		info, err := os.Lstat(t.local(p))
		if err != nil || len(own) >= limit || info.Size() > maxPrivateBytes || t.isRepeated(p, info) || t.isStream(info) ||
			isSecret(t.local(p), info) || slices.ContainsFunc(t.rules, func(r *rules) bool { return r.forbids(t.local(p), false) }) {
			continue
		}
		if canOpen(t.local(p), os.O_RDONLY) {
			added, _ := t.AddItem(p) // it has just been found
			own = append(own, added...)
		}
	}
	return own
}

// canOpen reports whether the user has the permission to open a regular file.
func canOpen(name string, flag int) bool {
	f, err := os.OpenFile(name, flag, 0)
	if err == nil {
		_ = f.Close() // unused
	}
	return !os.IsPermission(err)
}
