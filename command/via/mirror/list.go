package mirror

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// Scan is the listing of one side, with what was needed to get it.
type Scan struct {
	Listing  Listing
	Partials Partials
	Rules    Rules
	// Weak has the files whose marks may stay after an edit.
	Weak map[string]bool
	// Closed has the modes of the directories that not everybody may read.
	Closed map[string]fs.FileMode

	*classifier
	keys      map[string]bool // the files of HideKeys
	within    string
	isOwn     bool // the rules come from this side
	redirects []fs.FileInfo

	// ListOwn sets these.
	items   map[string]bool
	private map[string]bool // see IsPrivate
}

// Selection is what a command names.
type Selection struct {
	With  []string // the paths of -with
	Items []string // they travel whatever their names
	Words []string // other paths and globs, which travel even if they are ignored or hidden
	Out   string   // as in Rules
}

// ListOwn lists the user's directory, and reads its rules. The files of redirects count as absent.
func ListOwn(root string, named Selection, redirects []fs.FileInfo) (*Scan, error) {
	s, err := listOwn(root, Rules{With: named.With, Out: named.Out}, redirects)
	if err != nil {
		return nil, err
	}
	if hidden := slices.DeleteFunc(slices.Clone(named.Items), func(p string) bool { return !s.Listing.Hides(p) }); len(hidden) > 0 {
		if s, err = listOwn(root, Rules{With: slices.Concat(named.With, hidden), Out: named.Out}, redirects); err != nil {
			return nil, err
		}
	}
	s.items = map[string]bool{}
	for _, p := range named.Items {
		s.items[p] = true
	}
	return s, s.findPrivate(named)
}

func listOwn(root string, rules Rules, redirects []fs.FileInfo) (s *Scan, err error) {
	var listed []string
	if rules.Ignores, listed, err = ignore.InheritedList(root); err != nil {
		return nil, listError("", err)
	}
	s = newScan(root, rules, "")
	s.isOwn, s.redirects = true, redirects
	s.addListed(listed)
	return s, s.addDir("")
}

// List lists a side by given rules. If within is set, it lists only that directory, and those that lead to it.
func List(root string, rules Rules, within string) (*Scan, error) {
	s := newScan(root, rules, within)
	return s, s.addDir("")
}

func newScan(root string, rules Rules, within string) *Scan {
	return &Scan{Listing: Listing{}, Partials: Partials{}, Rules: rules, Weak: map[string]bool{}, classifier: newClassifier(root, rules),
		within: within, keys: map[string]bool{}, Closed: map[string]fs.FileMode{}}
}

// Root returns the directory that was listed.
func (s *Scan) Root() string { return s.root }

// Class returns the class of a path, which need not exist on this side.
func (s *Scan) Class(p string, isDir bool) Class { return s.class(p, isDir) }

func (s *Scan) addDir(dir string) error {
	name := filepath.Join(s.root, dir)
	entries, err := os.ReadDir(name)
	if errors.Is(err, fs.ErrNotExist) && dir != "" { // a task has just removed it
		return nil
	}
	if err == nil && s.isOwn {
		var listed []string
		listed, err = s.ignores.Load(name, dir)
		s.addListed(listed)
	}
	if err != nil {
		return listError(dir, err)
	}
	var files []fs.DirEntry
	for _, e := range entries {
		switch p := path.Join(dir, e.Name()); {
		case !IsWithin(p, s.within) && !IsWithin(s.within, p):
		case !isPartial(e) && s.class(p, e.IsDir()) == Stays:
			s.Listing[p] = Stat{Kind: Ignored}
		case e.IsDir():
			s.Listing[p] = Stat{Kind: Dir}
			if info, err := e.Info(); err == nil && info.Mode()&0o055 != 0o055 {
				s.Closed[p] = info.Mode().Perm()
			}
			if err := s.addDir(p); err != nil {
				return err
			}
		default:
			files = append(files, e)
		}
	}
	infos, errs := make([]fs.FileInfo, len(files)), make([]error, len(files))
	inParallel(len(files), func(i int) { infos[i], errs[i] = netfs.Lstat(filepath.Join(name, files[i].Name())) })
	for i, e := range files {
		if err := s.addFile(path.Join(dir, e.Name()), e, infos[i], errs[i]); err != nil {
			return err
		}
	}
	return nil
}

// addListed lets the secrets travel that .sheafignore lists. Their paths are absolute.
func (s *Scan) addListed(secrets []string) {
	for _, name := range secrets {
		p, err := filepath.Rel(s.root, name)
		if p = filepath.ToSlash(p); err == nil && filepath.IsLocal(p) {
			s.Rules.Listed = append(s.Rules.Listed, p)
			addWithParents(s.listed, p)
		}
	}
}

func isPartial(e fs.DirEntry) bool {
	return e.Type().IsRegular() && strings.HasPrefix(e.Name(), partialPrefix)
}

// addFile adds the outcome of Lstat for anything but a directory.
func (s *Scan) addFile(p string, e fs.DirEntry, info fs.FileInfo, err error) error {
	var stat Stat
	if err == nil {
		stat, err = statOf(filepath.Join(s.root, p), info)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return listError(p, err)
	case isPartial(e):
		s.Partials[p] = stat.Size
	case !slices.ContainsFunc(s.redirects, func(r fs.FileInfo) bool { return os.SameFile(r, info) }):
		if s.Listing[p] = stat; stat.Kind != File {
			break
		}
		if _, isWeak := fileversion.Key(filepath.Join(s.root, p), info); isWeak {
			s.Weak[p] = true
		}
	}
	return nil
}

// HideKeys ignores the files that have private keys. It reads only those that differ from what has travelled, which recorded returns.
func (s *Scan) HideKeys(recorded func(p string) Stat) {
	var paths []string
	for p, stat := range s.Listing {
		if stat.Kind == File && stat != recorded(p) && !s.with[p] && !s.listed[p] && !s.items[p] {
			paths = append(paths, p)
		}
	}
	isKey := make([]bool, len(paths))
	inParallel(len(paths), func(i int) {
		isKey[i] = ignore.IsPrivateKey(filepath.Join(s.root, paths[i]), s.Listing[paths[i]].Size)
	})
	for i, p := range paths {
		if isKey[i] {
			s.Listing[p], s.keys[p] = Stat{Kind: Ignored}, true
		}
	}
}

// inParallel calls f for the numbers below n. Each goroutine has enough of them to be worth its start.
func inParallel(n int, f func(i int)) {
	const maxReaders, minShare = 8, 32
	var readers sync.WaitGroup
	for start, share := 0, max(n/maxReaders, minShare); start < n; start += share {
		readers.Go(func() {
			for i := start; i < min(start+share, n); i++ {
				f(i)
			}
		})
	}
	readers.Wait()
}

// statOf describes the result of Lstat. Sockets, devices and the like do not travel.
func statOf(name string, info fs.FileInfo) (Stat, error) {
	switch mode := info.Mode(); {
	case mode.IsDir():
		return Stat{Kind: Dir}, nil
	case mode.IsRegular():
		return Stat{Kind: File, Mode: mode.Perm(), Size: info.Size(), Time: info.ModTime().UnixNano(), Mark: mark(name, info)}, nil
	case mode&fs.ModeSymlink != 0:
		target, err := os.Readlink(name)
		return Stat{Kind: Link, Target: filepath.ToSlash(target)}, err
	case mode&fs.ModeIrregular != 0: // a junction of Windows
		if target, err := os.Readlink(name); err == nil {
			return Stat{Kind: Link, Target: filepath.ToSlash(target)}, nil
		}
	}
	return Stat{Kind: Ignored}, nil
}

// lstat describes a path, which may be absent.
func lstat(name string) (Stat, error) {
	info, err := netfs.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Stat{}, nil
	}
	if err != nil {
		return Stat{}, err
	}
	return statOf(name, info)
}

func listError(p string, err error) error {
	return sheaf.Invalid.Errorf("cannot read %q: %v", path.Join(".", p), cause(err)).
		WithHint("make it readable, or list it in .sheafignore")
}

// cause returns an error of the file system without its paths.
func cause(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return e.Err
	}
	return err
}

// mark returns the [Stat.Mark] of a file.
func mark(name string, info fs.FileInfo) uint64 {
	s := inode.Of(info)
	if s == (inode.State{}) { // on Windows, only a handle has the change time
		key, _ := fileversion.Key(name, info)
		return key
	}
	return deps.Mix(s.Number, uint64(s.Changed))
}
