package project

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// walker adds a file, or a directory with what is below it.
type walker struct {
	builder *Builder
	tree    *Tree
	root    string
	layer   Layer
	// rules is nil unless the directory is a project. Anything else travels whole, with the targets of its links, but without secrets.
	rules *ignore.Rules

	added     []string
	bytes     int64
	ancestors []fs.FileInfo // the directories that are being read

	// A project's walk leaves these for its end.
	repositories []string // the root if it is in one, and those below it
	results      []result
	ignoredDirs  []string
	hiddenDirs   []string
	ignoredAny   bool
}

// errTooMany ends the walk of a project that is far too large.
var errTooMany = errors.New("too many files")

func (w *walker) walk() error {
	info, err := netfs.Stat(w.tree.Local(w.root))
	if errors.Is(err, fs.ErrNotExist) { // the task reports it
		return nil
	}
	if err != nil {
		return sendError(w.root, err)
	}
	if !info.IsDir() && !info.Mode().IsRegular() && w.layer == Own {
		return sheaf.Invalid.Errorf("cannot send %q: it is neither a file nor a directory", w.root).WithHint("write its data to a file")
	}
	link, err := netfs.Lstat(w.tree.Local(w.root))
	return w.add(w.root, info, err != nil || link.Mode()&fs.ModeSymlink != 0)
}

func sendError(p string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	return sheaf.Invalid.Errorf("cannot send %q: %v", p, err).WithHint("make it readable, or list it in .sheafignore")
}

func (w *walker) isProject() bool { return w.rules != nil }

// takes reports whether a path gets this walk's layer. What the command names for all tasks takes precedence over an item.
func (w *walker) takes(p string) bool {
	if IsAncestor(p) {
		return false
	}
	e, known := w.tree.entries[p]
	return !known || (e.Layer == Own && w.layer != Own && !w.isProject())
}

func (w *walker) add(p string, info fs.FileInfo, followed bool) error {
	if !info.IsDir() && !info.Mode().IsRegular() && info.Mode()&fs.ModeSymlink == 0 {
		return nil
	}
	if w.takes(p) {
		w.tree.entries[p] = Entry{Size: info.Size(), modified: info.ModTime().UnixNano(), changed: ownChangeTime(info), Mode: info.Mode(),
			Layer: w.layer, Followed: followed}
		w.added = append(w.added, p)
		if info.Mode().IsRegular() {
			w.bytes += info.Size()
		}
	}
	if w.isProject() && w.rules.Limited && len(w.added) > maxCountedFiles {
		return errTooMany
	}
	if !info.IsDir() || slices.ContainsFunc(w.ancestors, func(a fs.FileInfo) bool { return os.SameFile(a, info) }) {
		return nil
	}
	w.ancestors = append(w.ancestors, info)
	defer func() { w.ancestors = w.ancestors[:len(w.ancestors)-1] }()
	list, err := os.ReadDir(w.tree.Local(p))
	if err == nil && w.isProject() {
		err = w.rules.Load(w.tree.Local(p))
	}
	if err != nil {
		return sendError(p, err)
	}
	if w.isProject() && p != w.root && w.rules.IsRepository(w.tree.Local(p)) {
		w.repositories = append(w.repositories, p)
	}
	for _, e := range list {
		if err := w.addChild(w.tree.literalPath(path.Join(p, e.Name())), e); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) addChild(p string, e fs.DirEntry) error {
	known, isKnown := w.tree.entries[p]
	if strings.HasPrefix(e.Name(), deliver.TempPrefix) || workdir.IsSkipped(e.Name()) {
		return nil
	}
	isItem := isKnown && known.Layer == Own
	if w.isProject() && (isItem || w.isExcluded(p)) {
		return nil
	}
	info, err := netfs.Lstat(w.tree.Local(p))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return sendError(p, err)
	}
	if w.isProject() && !IsAncestor(p) {
		if w.rules.Excludes(w.tree.Local(p), info) {
			w.noteIgnored(p, info)
			return nil
		}
		if _, isResult := w.tree.History.Find(p, info); isResult {
			w.results = append(w.results, result{path: p, info: info})
			return nil
		}
	}
	return w.addIncluded(p, info)
}

// addIncluded adds an entry that no rule excludes.
func (w *walker) addIncluded(p string, info fs.FileInfo) error {
	if w.tree.IsStream(info) || cmp.Or(w.rules, w.tree.ownRules).IsSecret(w.tree.Local(p), info) {
		return nil
	}
	isLink := info.Mode()&fs.ModeSymlink != 0
	if isLink {
		if known := w.tree.entries[p]; known.IsLink() && known.Layer != Own && w.isProject() {
			return nil
		}
		info = w.resolve(p, info)
		if info == nil {
			return nil
		}
		if info.IsDir() && (w.layer != Own || w.tree.entries[p].IsLink() || w.reserveLinked(p)) {
			to := w.builder.follow(p, false)
			if IsAncestor(to) {
				return nil
			}
			if to != p {
				return w.addLinked(to, info)
			}
		}
		if info.IsDir() {
			w.tree.realDirs[p] = p
		}
	}
	return w.add(p, info, isLink && info.Mode()&fs.ModeSymlink == 0)
}

// reserveLinked reports whether all tasks can get a writable copy of the directory that a link of an item leads to, and counts it.
func (w *walker) reserveLinked(p string) bool {
	to, _ := w.tree.target(p)
	if e, known := w.tree.entries[to]; known || to == "" || IsAncestor(to) {
		return known && e.Layer != Own
	}
	limit := usage{maxFiles - w.builder.linked.files, min(maxBytes-w.builder.linked.bytes, maxPrivateBytes)}
	need := w.tree.measure(to, limit, func(below string) bool { return w.tree.entries[below].Layer == Own || w.tree.omitted[below] })
	if need.fits(limit) {
		w.builder.linked = w.builder.linked.plus(need)
	}
	return need.fits(limit)
}

// addLinked adds the directory that a link leads to. It is no part of an item, so all tasks get it.
func (w *walker) addLinked(dir string, info fs.FileInfo) error {
	if w.layer == Own {
		return w.builder.addForAll(dir, Private)
	}
	return w.add(dir, info, false)
}

// resolve returns what travels for a link: the link, its target, or nothing.
func (w *walker) resolve(p string, link fs.FileInfo) fs.FileInfo {
	name := w.tree.Local(p)
	dir, _ := filepath.EvalSymlinks(filepath.Dir(name))     // it was just read
	target, _ := filepath.EvalSymlinks(name)                // "" if the link is broken
	inside, _ := filepath.Rel(w.tree.Local(w.root), target) // likewise
	info, err := netfs.Stat(name)
	switch {
	case err != nil:
	case filepath.IsLocal(inside) && dir == filepath.Dir(name):
		return link
	case filepath.IsLocal(inside), !w.isProject():
		return info
	}
	return nil
}
