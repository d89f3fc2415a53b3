package upload

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// Tree describes what to upload.
type Tree struct {
	Root    string // a directory, or one file
	Files   []File // in any order; nil means all of Root
	NoTimes bool   // leave out modification times, so that the URL depends only on names and contents
	ByTime  bool   // an unchanged key saves reading a file, even if it is weak
	Screen         // applies without Files

	readers []reader
}

// File is a file, link or directory to upload. A link whose target is a file outside the list is sent as that file.
type File struct {
	Path    string // in the upload: relative, clean, "/"-separated
	From    string // the local path, if it is not Path below the root. If it is a link, it is followed
	Shallow bool   // a directory without its content

	// Open, if set, provides Size bytes of content instead of a local file. It is called several times, and concurrently.
	Open func() (io.ReadCloser, error)
	Size int64
	Exec bool

	Apart bool // it changes often, so it shares no pack and no index with other files
}

// origin is a listed File, or the whole root.
type origin struct {
	File
	local string // absolute
	dir   bool
	link  bool
	// Links below it must stay within base, a local directory without links, whose path in the upload is baseName.
	base, baseName string
	// follow, if set, gets the file of each link that leaves base, and returns why it must not be sent.
	follow    func(target string) (problem string)
	selection *selection // nil unless it is the whole root
}

// key returns the path by which the origin is sorted.
func (o *origin) key() string {
	if o.dir && o.Path != "" {
		return o.Path + "/"
	}
	return o.Path
}

// localPath returns the local path of an entry at or below the origin.
func (o *origin) localPath(name string) string {
	if rest := strings.Trim(name[len(o.Path):], "/"); rest != "" {
		return o.local + string(filepath.Separator) + filepath.FromSlash(rest)
	}
	return o.local
}

// origins are sorted by key. Only a shallow directory has others below it.
type origins []*origin

// find returns the origin that provides a path, or nil.
func (list origins) find(name string) *origin {
	i, found := list.search(name)
	if found {
		return list[i]
	}
	if i == 0 {
		return nil
	}
	parent := list[i-1]
	if parent.dir && !parent.Shallow && strings.HasPrefix(name, parent.key()) {
		return parent
	}
	return nil
}

func (list origins) search(key string) (int, bool) {
	return slices.BinarySearchFunc(list, key, func(o *origin, key string) int { return strings.Compare(o.key(), key) })
}

// hasBelow reports whether the path of any origin is below dir.
func (list origins) hasBelow(dir string) bool {
	i, _ := list.search(dir + "/")
	return i < len(list) && strings.HasPrefix(list[i].key(), dir+"/")
}

// origins checks the tree's list and sorts it. noteTarget will get the files outside of the root that links lead to.
func (t Tree) origins(noteTarget func(string)) (origins, error) {
	root, err := realPath(cmp.Or(t.Root, "."))
	if err != nil {
		return nil, err
	}
	files := t.Files
	if files == nil {
		if info, err := os.Stat(root); err == nil && info.IsDir() {
			follow := func(target string) string {
				noteTarget(target)
				return ignore.CheckLink(root, target, t.ProjectDir)
			}
			project, _ := realPath(cmp.Or(t.ProjectDir, ".")) // "" is the working directory too
			rules, err := ignore.OpenWithin(root, project)
			if err != nil {
				return nil, err
			}
			rules.OnlyNames = true // the scan reads only new files for keys
			return origins{{local: root, dir: true, base: root, follow: follow,
				selection: &selection{Screen: t.Screen, root: root, rules: rules, readers: t.readers}}}, nil
		}
		if jobfiles.IsAnyOf(root, t.SecretFiles) {
			return nil, sheaf.Invalid.Errorf("cannot upload %q: it is the file of -secret", t.Root).WithField("upload").
				WithHint("give the task a secret block with a file instead")
		}
		files = []File{{Path: filepath.Base(t.Root), From: root}}
	}
	all := make(origins, len(files))
	for i, f := range files {
		if all[i], err = newOrigin(root, f); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(all, func(a, b *origin) int { return strings.Compare(a.key(), b.key()) })
	var list origins
	for i, o := range all {
		if n := len(list); n > 0 && list[n-1].key() == o.key() {
			list[n-1].Shallow = list[n-1].Shallow && o.Shallow
		}
		if other := list.find(o.key()); other != nil {
			if other.localPath(o.Path) != o.local {
				return nil, twoSourcesError(o.Path)
			}
			continue
		}
		isParent := !o.dir && all[i:].hasBelow(o.Path)
		switch {
		case !isParent:
			list = append(list, o)
		case !o.link: // a link is left out in favor of the files that are listed through it
			return nil, twoSourcesError(o.Path)
		}
	}
	return list, nil
}

func twoSourcesError(name string) error {
	return sheaf.Invalid.Errorf("cannot upload two different files as %q", name).WithHint("rename one of them")
}

func newOrigin(root string, f File) (o *origin, err error) {
	if err := source.CheckPath(f.Path); err != nil {
		return nil, err
	}
	o = &origin{File: f, local: filepath.Join(root, filepath.FromSlash(f.Path)), base: root}
	if f.Open != nil {
		o.local = ""
		return o, nil
	}
	if f.From != "" {
		if o.local, err = realPath(f.From); err != nil {
			return nil, err
		}
		o.base, o.baseName = o.local, f.Path
	}
	info, err := os.Lstat(o.local)
	if err != nil {
		return nil, readError(o.local, err)
	}
	o.dir, o.link = info.IsDir(), info.Mode()&fs.ModeSymlink != 0
	return o, nil
}

// realPath returns the absolute path without links.
func realPath(name string) (string, error) {
	abs, err := hostpath.Abs(name)
	if err == nil {
		abs, err = filepath.EvalSymlinks(abs)
	}
	if err != nil {
		return "", readError(name, err)
	}
	return abs, nil
}

// readError describes a local file that cannot be read.
func readError(name string, err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	return sheaf.Invalid.Errorf("cannot upload %q", name).WithCause(err).WithField("upload").
		WithHint(schemes.CIDHint(filepath.ToSlash(name)))
}

// walk calls visit with the path of each entry, in bytewise order. The path of a directory ends with a slash; those with content
// are left out, and so is the local directory skip. It holds the names of one directory per level in memory.
func (list origins) walk(skip string, visit func(*origin, string) error) error {
	for _, o := range list {
		if err := o.walk(o.key(), skip, visit); err != nil {
			return err
		}
	}
	return nil
}

func (o *origin) walk(name, skip string, visit func(*origin, string) error) error {
	isDir := name == "" || strings.HasSuffix(name, "/")
	if o.Shallow || !isDir {
		return visit(o, name)
	}
	local := o.localPath(name)
	if local == skip {
		return nil
	}
	names, err := readNames(local, func(e fs.DirEntry) string {
		if o.selection != nil {
			return o.selection.choose(name, e)
		} else if e.IsDir() {
			return e.Name() + "/"
		}
		return e.Name()
	})
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &changedError{local}
	case err != nil:
		return readError(local, err)
	case len(names) == 0 && name != "" && (o.selection == nil || o.selection.any(strings.TrimSuffix(name, "/"), selector.Encloses)):
		return visit(o, name)
	}
	for _, child := range names {
		if err := o.walk(name+child, skip, visit); err != nil {
			return err
		}
	}
	return nil
}

// readNames returns the sorted names that choose gives the entries of a directory, except "".
func readNames(dir string, choose func(fs.DirEntry) string) (names []string, err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for {
		entries, err := f.ReadDir(source.BatchEntries)
		for _, e := range entries {
			if name := choose(e); name != "" {
				names = append(names, name)
			}
		}
		if errors.Is(err, io.EOF) {
			slices.Sort(names)
			return names, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// linkTarget returns the relative target with which a link is uploaded, or "" if its target's content is sent instead. problem
// is set if the link leaves the directory.
func (list origins) linkTarget(o *origin, name string) (target, problem string, err error) {
	local := o.localPath(name)
	if target, err = os.Readlink(local); err != nil {
		return "", "", err
	}
	spelled := target
	if !filepath.IsAbs(target) {
		spelled = filepath.Join(filepath.Dir(local), target)
	}
	resolved, err := filepath.EvalSymlinks(local)
	if err != nil {
		resolved = spelled // it dangles
	}
	rel, err := filepath.Rel(o.base, resolved)
	if err != nil || !filepath.IsLocal(rel) {
		if info, err := os.Stat(local); err != nil || !info.Mode().IsRegular() || o.follow == nil {
			return "", fmt.Sprintf("is a link to %q, outside the directory", target), nil
		}
		if problem = o.follow(resolved); problem != "" {
			problem = fmt.Sprintf("is a link to %q, which is %s", target, problem)
		}
		return "", problem, nil
	}
	to := path.Join(o.baseName, filepath.ToSlash(rel))
	info, err := os.Stat(local)
	if err == nil && info.Mode().IsRegular() && (list.find(to) == nil || o.selection != nil && !o.selection.hasFile(to)) {
		if o.selection != nil && (o.selection.isSecret(to, resolved) || o.selection.rules.IsSecret(resolved, info)) {
			return "", secretProblem, nil
		}
		return "", "", nil
	}
	next := path.Join(path.Dir(name), filepath.ToSlash(target))
	// The link keeps its spelling only if that also resolves in the upload.
	resolvesInUpload := filepath.IsLocal(next) &&
		(next == to || list.find(next) != nil && (o.selection == nil || o.selection.hasFile(next)))
	if filepath.IsAbs(target) || !resolvesInUpload {
		target, err = filepath.Rel(filepath.FromSlash(path.Dir(name)), filepath.FromSlash(to))
		return filepath.ToSlash(target), "", err
	}
	return filepath.ToSlash(target), "", nil
}
