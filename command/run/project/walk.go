package project

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/sheaf"
)

// walker adds a file, or a directory with what is below it.
type walker struct {
	*Tree
	root  string
	layer Layer
	// rules is nil unless the directory is a project. Anything else travels whole, with the targets of its links, but without secrets.
	rules *rules

	added     []string
	bytes     int64
	ancestors []fs.FileInfo // the directories that are being read

	// A project's walk leaves these for its end.
	repositories []string // the root if it is in one, and those below it
	results      []result
	ignoredDirs  []string
	ignoredAny   bool
}

// errTooMany ends the walk of a project that is far too large.
var errTooMany = errors.New("too many files")

func (w *walker) walk() error {
	info, err := os.Stat(w.local(w.root))
	if errors.Is(err, fs.ErrNotExist) { // the task reports it
		return nil
	}
	if err != nil {
		return sendError(w.root, err)
	}
	if !info.IsDir() && !info.Mode().IsRegular() && w.layer == Own {
		return sheaf.Invalid.Errorf("cannot send %q: it is neither a file nor a directory", w.root).WithHint("write its data to a file")
	}
	link, err := os.Lstat(w.local(w.root))
	return w.add(w.root, info, err != nil || link.Mode()&fs.ModeSymlink != 0)
}

func sendError(p string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	return sheaf.Invalid.Errorf("cannot send %q: %v", p, err).WithHint("make it readable, or list it in .sheafignore")
}

func (w *walker) add(p string, info fs.FileInfo, followed bool) error {
	if !info.IsDir() && !info.Mode().IsRegular() && info.Mode()&fs.ModeSymlink == 0 {
		return nil
	}
	if e, known := w.entries[p]; !isAncestor(p) && (!known || e.layer == Own && w.layer != Own && w.rules == nil) {
		w.entries[p] = entry{size: info.Size(), modified: info.ModTime().UnixNano(), changed: ownChangeTime(info), mode: info.Mode(),
			layer: w.layer, followed: followed}
		w.added = append(w.added, p)
		if info.Mode().IsRegular() {
			w.bytes += info.Size()
		}
	}
	if w.rules != nil && w.rules.limited && len(w.added) > maxCountedFiles {
		return errTooMany
	}
	if !info.IsDir() || slices.ContainsFunc(w.ancestors, func(a fs.FileInfo) bool { return os.SameFile(a, info) }) {
		return nil
	}
	w.ancestors = append(w.ancestors, info)
	defer func() { w.ancestors = w.ancestors[:len(w.ancestors)-1] }()
	list, err := os.ReadDir(w.local(p))
	if err == nil && w.rules != nil {
		err = w.rules.load(w.local(p))
	}
	if err != nil {
		return sendError(p, err)
	}
	if w.rules != nil && p != w.root && w.rules.matchers[w.local(p)] != nil {
		w.repositories = append(w.repositories, p)
	}
	for _, e := range list {
		if err := w.addChild(w.literalPath(path.Join(p, e.Name())), e); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) addChild(p string, e fs.DirEntry) error {
	known, isKnown := w.entries[p]
	if strings.HasPrefix(e.Name(), outdir.StagingPrefix) || isKnown && known.layer == Own && w.rules != nil {
		return nil
	}
	if w.rules != nil && (w.omitted[p] || w.values[p]) {
		return nil
	}
	info, err := e.Info()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return sendError(p, err)
	}
	if w.rules != nil && !isAncestor(p) {
		if w.rules.excludes(w.local(p), info) {
			w.noteIgnored(p, info)
			return nil
		}
		if _, isResult := w.history.find(p, info); isResult {
			w.results = append(w.results, result{path: p, info: info})
			return nil
		}
	}
	return w.addIncluded(p, info)
}

// addIncluded adds an entry that no rule excludes.
func (w *walker) addIncluded(p string, info fs.FileInfo) error {
	if w.isStream(info) {
		return nil
	}
	isLink := info.Mode()&fs.ModeSymlink != 0
	if isLink {
		if known := w.entries[p]; known.isLink() && known.layer != Own && w.rules != nil {
			return nil
		}
		info = w.resolve(p, info)
		if info == nil {
			return nil
		}
		if info.IsDir() && (w.layer != Own || w.entries[p].isLink() || w.reserveLinked(p)) {
			if to := w.follow(p, false); isAncestor(to) {
				return nil
			} else if to != p {
				return w.addLinked(to, info)
			}
		}
		if info.IsDir() {
			w.realDirs[p] = p
		}
	}
	if isSecret(w.local(p), info) {
		return nil
	}
	return w.add(p, info, isLink && info.Mode()&fs.ModeSymlink == 0)
}

// reserveLinked reports whether all tasks can get a writable copy of the directory that a link of an item leads to, and counts it.
func (w *walker) reserveLinked(p string) bool {
	to, _ := w.target(p)
	if e, known := w.entries[to]; known || to == "" || isAncestor(to) {
		return known && e.layer != Own
	}
	room := usage{maxFiles - w.linked.files, min(maxBytes-w.linked.bytes, maxPrivateBytes)}
	need := w.measure(to, room, func(below string) bool { return w.entries[below].layer == Own || w.omitted[below] })
	if need.fits(room) {
		w.linked = w.linked.plus(need)
	}
	return need.fits(room)
}

// addLinked adds the directory that a link leads to. It is no part of an item, so all tasks get it.
func (w *walker) addLinked(dir string, info fs.FileInfo) error {
	if w.layer == Own {
		return w.addForAll(dir, Private)
	}
	return w.add(dir, info, false)
}

// resolve returns what travels for a link: the link, its target, or nothing.
func (w *walker) resolve(p string, link fs.FileInfo) fs.FileInfo {
	name := w.local(p)
	dir, _ := filepath.EvalSymlinks(filepath.Dir(name)) // it was just read
	target, _ := filepath.EvalSymlinks(name)            // "" if the link is broken
	inside, _ := filepath.Rel(w.local(w.root), target)  // likewise
	info, err := os.Stat(name)
	switch {
	case err == nil && isSecret(target, info):
	case err == nil && filepath.IsLocal(inside) && dir == filepath.Dir(name):
		return link
	case err == nil && (w.rules == nil || filepath.IsLocal(inside)):
		return info
	}
	return nil
}
