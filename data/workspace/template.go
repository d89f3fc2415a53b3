// Package workspace keeps private, writable copies of a directory tree for the tasks of a run.
//
// A [Template] lists the files that every task finds. A [Tree] is a copy of it that serves one partition after another: [Tree.Add] and
// [Tree.Mkdir] give it the partition's own files, [Tree.Collect] moves out what the task has changed, and [Tree.Reset] restores the rest.
// These steps take time by the number of changes, not by the size of the tree: inotify says where to look. Without it, they compare every
// entry.
package workspace

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/data/sparse"
	"github.com/sheaf-run/agent/sheaf"
)

// ErrSharedChanged means that a task has changed a file that all trees of its template share. The template is then unusable.
var ErrSharedChanged = errors.New("a shared file was changed")

// maxModesBytes limits [sheaf.WorkspaceModesFile] to a few million paths.
const maxModesBytes = 256 << 20

// Template lists the entries of a tree. It does not change, so trees may use it concurrently.
type Template struct {
	// Owner is the user and group ID that gets the private entries of trees; 0 is this process's. Set it before the first tree.
	Owner uint32

	entries map[string]*original // by path; the root is "."
	workDir string
	order   []string // parents first, and the project before shared files

	// These are from [sheaf.WorkspaceModesFile].
	listed   map[string]sheaf.WorkspaceMode
	umask    uint32
	hasTimes bool // there is such a file

	links     []sheaf.WorkspaceMode // that every tree has
	itemLinks map[string]string     // targets, by the path of the item
}

// original is an entry of a template.
type original struct {
	host   string
	name   string // of a shared file, for messages
	state  state
	target string // of a link
	shared bool   // a file that trees link to
}

// state has the attributes that show whether an entry has changed.
type state struct {
	mode               uint32
	inode              uint64
	size, mtime, ctime int64
}

func newState(st *unix.Stat_t) state {
	return state{st.Mode, st.Ino, st.Size, st.Mtim.Nano(), st.Ctim.Nano()}
}

func (s state) kind() uint32 { return s.mode & unix.S_IFMT }
func (s state) isDir() bool  { return s.kind() == unix.S_IFDIR }

// sameContent ignores ctime, which each new hard link changes.
func (s state) sameContent(other state) bool {
	s.ctime = other.ctime
	return s == other
}

// identify tells a file from a later one that has its inode number, which file systems reuse immediately.
func identify(e beneath.Entry) (identity string) {
	_ = e.Do("identify", func(dir int, name string) error { // otherwise only the number tells
		if handle, _, err := unix.NameToHandleAt(dir, name, 0); err == nil {
			identity = string(handle.Bytes())
			return nil
		}
		var st unix.Statx_t
		err := unix.Statx(dir, name, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME, &st)
		identity = fmt.Sprint(st.Btime.Sec, st.Btime.Nsec)
		return err
	})
	return identity
}

// NewTemplate lists two directories, either of which may be "". Trees get copies of the files in project, and hard links to those in
// shared, which hide the former. workDir is a directory that every tree has.
func NewTemplate(project, shared, workDir string) (*Template, error) {
	t := &Template{entries: map[string]*original{}, listed: map[string]sheaf.WorkspaceMode{}, umask: usualUmask,
		itemLinks: map[string]string{}, workDir: path.Clean(workDir)}
	err := t.addDirs(".")
	if err == nil && project != "" {
		err = t.addTree(project, false)
	}
	if err == nil && shared != "" {
		err = t.addTree(shared, true)
	}
	if err == nil {
		err = t.addDirs(path.Clean(workDir))
	}
	for i := 0; i < len(t.links) && err == nil; i++ {
		err = t.addLink(string(t.links[i].Path), string(t.links[i].Link))
	}
	return t, err
}

func (t *Template) addLink(p, target string) error {
	if !filepath.IsLocal(p) || path.Clean(p) != p {
		return sheaf.Invalid.Errorf("the link %q is outside the workspace", p).WithField("task.workspace")
	}
	if err := t.addDirs(path.Dir(p)); err != nil {
		return err
	}
	return t.add(p, &original{state: state{mode: unix.S_IFLNK}, target: target})
}

func (t *Template) addDirs(dir string) error {
	if dir != "." {
		if err := t.addDirs(path.Dir(dir)); err != nil {
			return err
		}
	}
	return t.add(dir, &original{state: state{mode: unix.S_IFDIR}})
}

func (t *Template) addTree(root string, shared bool) error {
	return filepath.WalkDir(root, func(host string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !shared && host == path.Join(root, sheaf.WorkspaceModesFile) {
			return t.readModes(host)
		}
		st, err := beneath.Trusted(host).Lstat()
		if err != nil {
			return err
		}
		o := &original{host: host, state: newState(st), shared: shared && st.Mode&unix.S_IFMT == unix.S_IFREG}
		if o.state.kind() == unix.S_IFLNK {
			if o.target, err = os.Readlink(host); err != nil {
				return err
			}
		}
		return t.add(path.Clean("./"+strings.TrimPrefix(host, root)), o)
	})
}

func (t *Template) readModes(host string) error {
	f, err := os.OpenFile(host, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var list sheaf.WorkspaceModes
	if err := json.NewDecoder(io.LimitReader(f, maxModesBytes)).Decode(&list); err != nil {
		return sheaf.Invalid.Errorf("read %s of the project: %v", sheaf.WorkspaceModesFile, err).WithField("task.workspace")
	}
	t.umask, t.hasTimes = list.Umask&0o777, true
	for _, m := range list.Paths {
		t.listed[string(m.Path)] = m
		if m.Item {
			t.itemLinks[string(m.Path)] = string(m.Link)
		} else if len(m.Link) > 0 {
			t.links = append(t.links, m)
		}
	}
	return nil
}

func (t *Template) add(p string, o *original) error {
	if earlier := t.entries[p]; earlier == nil {
		t.order = append(t.order, p)
	} else if earlier.state.isDir() != o.state.isDir() {
		return kindConflict(p)
	}
	t.entries[p] = o
	if o.shared {
		o.name = t.display(p)
	}
	return nil
}

// display returns a path as a task names it.
func (t *Template) display(p string) string {
	if name, err := filepath.Rel(t.workDir, p); err == nil {
		return name
	}
	return p
}

func kindConflict(p string) error {
	return sheaf.Invalid.Errorf("%q would be both a file and a directory of the workspace", p).WithField("task.workspace")
}

// isDir reports whether the template has a directory at p.
func (t *Template) isDir(p string) bool { return t.entries[p] != nil && t.entries[p].state.isDir() }

// resolve returns the directory that a link of the template leads to, or p if it is no such link.
func (t *Template) resolve(p string) string {
	if o := t.entries[p]; o != nil && o.target != "" {
		if to := path.Join(path.Dir(p), o.target); t.isDir(to) {
			return to
		}
	}
	return p
}

// checkShared returns an error if a shared file is no longer as it was listed.
func (o *original) checkShared() error {
	if o == nil || !o.shared {
		return nil
	}
	if st, err := beneath.Trusted(o.host).Lstat(); err == nil && o.state.sameContent(newState(st)) {
		return nil
	}
	return sheaf.Conflict.Errorf("a task has changed %q, which all tasks share", o.name).WithCause(ErrSharedChanged).
		WithHint("let tasks change a copy of it")
}

// create puts the entry into a tree.
func (o *original) create(e beneath.Entry) error {
	switch {
	case o.state.isDir():
		return e.Mkdir(dirMode)
	case o.target != "":
		return e.Symlink(o.target)
	case o.shared:
		return e.Do("link", func(dir int, name string) error { return unix.Linkat(unix.AT_FDCWD, o.host, dir, name, 0) })
	}
	return copyFile(beneath.Trusted(o.host), e, writableMode(o.state.mode), o.state.mtime)
}

const dirMode, usualUmask = 0o755, 0o022

// agentUmask is what tasks inherit. It is read at the start, because reading it changes it for a moment.
var agentUmask = func() uint32 {
	mask := unix.Umask(0o077)
	unix.Umask(mask)
	return uint32(mask)
}()

// mode returns the permissions of a private entry. actual shows whether it is executable.
func (t *Template) mode(p string, actual uint32) uint32 {
	if m, ok := t.listed[p]; ok {
		return m.Mode&0o777 | 0o400
	}
	if actual&0o111 != 0 {
		return 0o777&^t.umask | 0o400
	}
	return 0o666&^t.umask | 0o400
}

// excessMode returns the permissions that new entries may have only because of the agent's umask. Tasks set any but the usual one.
func (t *Template) excessMode() uint32 {
	if t.umask != usualUmask {
		return 0
	}
	return usualUmask &^ agentUmask
}

// writableMode returns the permissions of a private copy. Those of the original may be a cache's.
func writableMode(mode uint32) uint32 {
	if mode&0o111 != 0 {
		return 0o755
	}
	return 0o644
}

// copyFile copies a regular file, and keeps its holes.
func copyFile(from, to beneath.Entry, mode uint32, mtime int64) error {
	in, err := from.Open(unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	src := os.NewFile(uintptr(in), from.Path)
	defer src.Close()
	var st unix.Stat_t
	if err := unix.Fstat(in, &st); err != nil {
		return &fs.PathError{Op: "stat", Path: from.Path, Err: err}
	}
	out, err := to.Open(unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, mode)
	if err != nil {
		return err
	}
	dst := os.NewFile(uintptr(out), to.Path)
	if w := (sparse.Writer{File: dst}); st.Blocks*512 < st.Size {
		_, err = io.Copy(&w, src)
		err = errors.Join(err, w.Flush())
	} else {
		_, err = io.CopyN(dst, src, st.Size) // shares the blocks if the file system can
	}
	if err := errors.Join(err, unix.Fchmod(out, mode), dst.Close(), to.SetModTime(mtime)); err != nil {
		return fmt.Errorf("copy %s: %w", from.Path, err)
	}
	return nil
}
