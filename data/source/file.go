package source

import (
	"context"
	"errors"
	"io"
	"os"
	pathpkg "path"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/sheaf"
)

// fileSource is a local directory, or one file in it.
type fileSource struct {
	requestedPath string // the requested path, clean
	realPath      string // the root directory with links resolved
	singleName    string // the listed name of a single file; "" for a directory
	singleTarget  string // the name of a single file in real
	dir           rootDir
	config        Config
	access        access
	leftOut       []string // those of the config that exist below the root, relative to it
	unfollowed    []string // those of the config that do not contain the root, with links resolved
	findLinkOut   sync.Once
	hasLinkOut    bool
	versionPrefix string // precedes a listed path in the key of its version
	isShared      bool   // see Root
}

// Close closes the root directory.
func (s *fileSource) Close() error { return s.dir.Close() }

// List walks the directories with several concurrent readers.
func (s *fileSource) List(ctx context.Context, scope Scope, yield func([]sheaf.Entry) error) error {
	if s.singleName == "" {
		if scope.Below != "" {
			if err := CheckPath(scope.Below); err != nil {
				return err
			}
		}
		return walk(ctx, s, scope, yield)
	}
	if scope.Below != "" {
		return notFoundError(scope.Below)
	}
	e, err := s.Stat(ctx, s.singleName)
	if err != nil {
		return err
	}
	if scope.Stamp != nil && scope.Stamp(e.Path) && e.Kind == sheaf.EntryFile {
		err := s.stamp(ctx, &e)
		if s.config.Versions.flush(); err != nil {
			return err
		}
	}
	return yield([]sheaf.Entry{e})
}

// Stat returns the entry at a path.
func (s *fileSource) Stat(_ context.Context, path string) (sheaf.Entry, error) {
	name, err := s.rootRelative(path)
	if err != nil {
		return sheaf.Entry{}, err
	}
	st, err := s.dir.lstat(name)
	if errors.Is(err, errOutside) {
		if host, ok := s.LinkedDir(pathpkg.Dir(name)); ok {
			var info os.FileInfo
			info, err = os.Lstat(filepath.Join(host, pathpkg.Base(name)))
			st = newFileStat(info)
		}
	}
	if err != nil {
		return sheaf.Entry{}, wrapFSError("stat "+strconv.Quote(path), "", err)
	}
	e := sheaf.Entry{Path: path}
	s.fillEntry(&e, name, st)
	return e, nil
}

// fillEntry sets an entry's fields from st; it follows links.
func (s *fileSource) fillEntry(e *sheaf.Entry, name string, st fileStat) {
	e.Kind = st.kind
	if e.Kind == 0 {
		st = s.followLink(name)
		e.Kind = st.kind
	}
	if e.Kind == sheaf.EntryFile {
		e.Size, e.MTime = st.size, st.mtime
	} else if e.Kind == sheaf.EntryDirLink {
		e.Link = s.LinkTarget(name)
	}
}

// LinkTarget returns the Link of an entry that is a link to a directory, or "" if it has vanished.
func (s *fileSource) LinkTarget(name string) string {
	target, err := s.resolve(name)
	if err != nil {
		return ""
	}
	return pathpkg.Clean(target)
}

// Open opens a file below the root and checks its identity.
func (s *fileSource) Open(_ context.Context, path, identity string) (File, error) {
	name, err := s.rootRelative(path)
	if err != nil {
		return nil, err
	}
	step := "open " + strconv.Quote(path)
	f, err := s.dir.open(name, readFlags, false)
	if errors.Is(err, errOutside) {
		var inside string
		if inside, err = s.resolve(name); err == nil {
			f, err = s.dir.open(inside, readFlags, true)
		} else if host, info := s.outsideFile(name); info != nil {
			f, err = os.OpenFile(host, readFlags, 0)
		}
	}
	if err != nil {
		return nil, wrapFSError(step, "", err)
	}
	if err := s.checkOpened(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	st, err := fstat(f)
	switch {
	case err != nil:
	case st.kind != sheaf.EntryFile:
		err = sheaf.Invalid.New("it is a " + st.kind.String() + ", not a file")
	case identity != "" && identity != sheaf.StatIdentity(st.size, st.mtime):
		err = sheaf.Conflict.Errorf("it was %s and is %s", identity, sheaf.StatIdentity(st.size, st.mtime)).WithCause(ErrChanged)
	}
	if err != nil {
		f.Close()
		return nil, wrapFSError(step, "", err)
	}
	return &hostFile{File: f, entry: sheaf.Entry{Path: path, Kind: sheaf.EntryFile, Size: st.size, MTime: st.mtime}}, nil
}

// Local returns the path with links resolved, so a link gives the path of its target.
func (s *fileSource) Local(path string) (string, bool) {
	if path == "" {
		return s.realPath, s.singleName == ""
	}
	name, err := s.rootRelative(path)
	if err != nil {
		return "", false
	}
	inside, err := s.resolve(name)
	if err != nil {
		host, info := s.outsideFile(name)
		return host, info != nil
	}
	return filepath.Join(s.realPath, inside), true
}

// rootRelative converts a listed path to the path in the root directory.
func (s *fileSource) rootRelative(path string) (string, error) {
	if err := CheckPath(path); err != nil {
		return "", err
	}
	if s.singleName == "" {
		return path, nil
	}
	if path != s.singleName {
		return "", notFoundError(path)
	}
	return s.singleTarget, nil
}

// CheckPath returns an error of class Invalid for paths that no listing contains: empty, absolute or not clean.
func CheckPath(path string) error {
	if path == "" || path[0] == '/' || strings.IndexByte(path, 0) >= 0 || pathpkg.Clean(path) != path || path == "." || path == ".." ||
		strings.HasPrefix(path, "../") {
		return sheaf.Invalid.New("path " + strconv.Quote(path) + " is not a clean path below the source")
	}
	return nil
}

func notFoundError(path string) error {
	return sheaf.NotFound.New("the source has no " + strconv.Quote(path))
}

// hostFile is an open local file.
type hostFile struct {
	*os.File
	entry sheaf.Entry
}

var _ io.ReaderAt = (*hostFile)(nil)

// Entry returns the entry as it was when the file was opened.
func (f *hostFile) Entry() sheaf.Entry { return f.entry }

// Host returns the open file itself.
func (f *hostFile) Host() *os.File { return f.File }

// Check compares the open file's current state with its entry.
func (f *hostFile) Check() error {
	st, err := fstat(f.File)
	if err != nil {
		return wrapFSError("stat "+strconv.Quote(f.entry.Path), "", err)
	}
	if st.size != f.entry.Size || st.mtime != f.entry.MTime {
		return sheaf.Conflict.Errorf("%s was %s and is %s",
			strconv.Quote(f.entry.Path), f.entry.Identity(), sheaf.StatIdentity(st.size, st.mtime)).
			WithCause(ErrChanged)
	}
	return nil
}
