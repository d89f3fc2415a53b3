package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// workersDir has the spaces of workers. No run can have this name.
const workersDir = "+workers"

// WorkerSpace is the directories of a worker, whose mounts cannot change while it runs. It has a fixed directory for each directory of
// an execution's [Space]. The files of each execution are renamed into them, and afterwards back.
type WorkerSpace struct {
	copiesDir string            // has the fixed directories for those in Root.Copies
	mounted   map[string]string // Root.WorkerDirs

	Dir     string
	Scratch string
}

// move is a directory of an execution, and the fixed one in which its worker sees the content.
type move struct {
	own, fixed, target string
	writable           bool
}

// NewWorkerSpace returns a space that does not exist yet.
func (r *Root) NewWorkerSpace() *WorkerSpace {
	dir := filepath.Join(r.dir, workersDir, strconv.FormatUint(r.released.Add(1), 10))
	return &WorkerSpace{Dir: dir, Scratch: filepath.Join(dir, "scratch"), copiesDir: r.newCopiesDir(), mounted: r.WorkerDirs}
}

// Bind points the mounts of an execution's own directories at the fixed ones. Further calls change nothing. s may be nil.
func (w *WorkerSpace) Bind(s *Space, needsShellDir bool) {
	if s == nil || s.workerDir != "" {
		return
	}
	if s.workerDir = w.Scratch; needsShellDir {
		s.workerDir = w.ShellDir()
	}
	for i, m := range s.Mounts {
		isOutput := slices.ContainsFunc(s.Outputs, func(o output.Dir) bool { return o.Host == m.GetSource() })
		fixed := filepath.Join(w.Dir, strconv.Itoa(i))
		if s.copiesDir != "" && sheaf.PathWithin(m.GetSource(), s.copiesDir) {
			fixed = filepath.Join(w.copiesDir, strconv.Itoa(i))
		} else if !isOutput && !sheaf.PathWithin(m.GetSource(), s.dir) {
			if named := s.namedFixedDir(m); named != "" {
				s.workerTrees, m.Source = append(s.workerTrees, move{own: m.GetSource(), fixed: named, target: m.GetTarget()}), named
			}
			continue
		}
		fixed = cmp.Or(w.mounted[m.GetTarget()], s.namedFixedDir(m), fixed)
		s.moves = append(s.moves, move{own: m.GetSource(), fixed: fixed, target: m.GetTarget(), writable: !m.GetReadOnly()})
		s.Mounts[i] = &driverpb.Mount{Source: fixed, Target: m.GetTarget(), ReadOnly: m.GetReadOnly()}
	}
	if d := s.namedDirs; d != nil && d.HasMounts {
		for _, in := range d.Inputs {
			s.Mounts = append(s.Mounts, d.mountsFor(in, s.Mounts, s.workerDir)...)
		}
	}
}

// HasSharedMounts reports whether a bound space has mounts that stay for a worker's life, such as broadcast inputs.
func (s *Space) HasSharedMounts() bool { return s != nil && len(s.moves) < len(s.Mounts) }

// Staging identifies the copy of the broadcast inputs that a space has. It is "" without one, or if s is nil.
func (s *Space) Staging() string {
	if s == nil || s.shared == nil {
		return ""
	}
	return s.shared.dir
}

// Create creates the directories for a bound space like s. mounts are all of the worker's.
func (w *WorkerSpace) Create(s *Space, mounts []*driverpb.Mount) error {
	err := errors.Join(os.MkdirAll(w.Scratch, 0o755), os.MkdirAll(w.ShellDir(), 0o755), os.Chmod(w.Dir, 0o700))
	for _, m := range s.boundMoves() {
		if w.mounted[m.target] == "" {
			err = errors.Join(err, os.MkdirAll(m.fixed, 0o777), os.Chmod(m.fixed, 0o777))
		}
		for _, nested := range m.nested(mounts) {
			info, statErr := os.Lstat(filepath.Join(m.own, nested))
			if statErr == nil && info.IsDir() { // a staged mount point
				err = errors.Join(err, os.MkdirAll(filepath.Join(m.fixed, nested), 0o755))
			}
		}
	}
	if err = cmp.Or(err, s.createNamedDirs()); err != nil {
		return fmt.Errorf("create the directories of a worker: %w", err)
	}
	return nil
}

// Remove removes the directories. The space may be created again.
func (w *WorkerSpace) Remove() error {
	return errors.Join(rmtree.Tree(w.Dir), removeCopies(w.copiesDir))
}

// Usage returns a space with the directories to which the worker writes during the execution of s.
func (w *WorkerSpace) Usage(s *Space) *Space {
	usage := &Space{dir: w.Dir, Scratch: w.Scratch, workspaceDir: s.workspaceDir, workspaceBytes: s.workspaceBytes}
	if s.namedDirs != nil {
		for _, in := range s.namedDirs.Inputs {
			usage.inputDirs = append(usage.inputDirs, filepath.Join(s.workerDir, in.Name))
		}
	}
	for _, m := range s.boundMoves() {
		if m.writable && filepath.Dir(m.fixed) != s.workerDir {
			usage.Outputs = append(usage.Outputs, output.Dir{Host: m.fixed})
		}
	}
	return usage
}

func (s *Space) boundMoves() []move {
	if s == nil {
		return nil
	}
	return s.moves
}

// MoveIn gives the files of a bound space to its worker, which has these mounts. s may be nil.
func (s *Space) MoveIn(mounts []*driverpb.Mount) error {
	for _, m := range s.boundMoves() {
		if err := moveContent(m.own, m.fixed, m.nested(mounts)); err != nil {
			return fmt.Errorf("give %s to the worker: %w", m.target, err)
		}
	}
	return nil
}

// MoveOut reverses MoveIn, and takes the worker's outputs.
func (s *Space) MoveOut(mounts []*driverpb.Mount) (err error) {
	for _, m := range s.boundMoves() {
		if moveErr := moveContent(m.fixed, m.own, m.nested(mounts)); moveErr != nil {
			err = errors.Join(err, fmt.Errorf("take %s from the worker: %w", m.target, moveErr))
		}
	}
	return err
}

// nested returns the relative paths of the mounts below m, such as the job's files in a working directory.
func (m move) nested(mounts []*driverpb.Mount) (paths []string) {
	for _, other := range mounts {
		target := other.GetTarget()
		if rest, ok := strings.CutPrefix(target, m.target+"/"); ok {
			paths = append(paths, rest)
		} else if m.target == sheaf.WorkingDir && target != m.target && !path.IsAbs(target) {
			paths = append(paths, target)
		}
	}
	return paths
}

// moveContent renames the entries of one directory into another, except the paths in keep.
func moveContent(from, to string, keep []string) error {
	return moveBelow(unix.AT_FDCWD, from, unix.AT_FDCWD, to, keep)
}

// moveBelow follows no links, because the worker may create them meanwhile.
func moveBelow(fromParent int, from string, toParent int, to string, keep []string) error {
	const flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	src, err := unix.Openat(fromParent, from, flags, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: from, Err: err}
	}
	dir := os.NewFile(uintptr(src), from)
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil || len(names) == 0 {
		return err
	}
	dst, err := unix.Openat(toParent, to, flags, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: to, Err: err}
	}
	defer unix.Close(dst)
	for _, name := range names {
		var below []string
		for _, k := range keep {
			if rest, ok := strings.CutPrefix(k, name+"/"); ok {
				below = append(below, rest)
			}
		}
		switch {
		case slices.Contains(keep, name):
		case below != nil:
			_ = unix.Mkdirat(dst, name, 0o755) // it may exist; opening it reports other errors
			err = moveBelow(src, name, dst, name, below)
		default:
			err = moveEntry(src, dst, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func moveEntry(src, dst int, name string) error {
	err := unix.Renameat(src, name, dst, name)
	if errors.Is(err, unix.EACCES) {
		var st unix.Stat_t
		if unix.Fstatat(src, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			err = moveReadOnlyDir(src, dst, name, st.Mode&^unix.S_IFMT)
		}
	}
	if err != nil {
		return &fs.PathError{Op: "rename", Path: name, Err: err}
	}
	return nil
}

// moveReadOnlyDir makes a directory writable while it is renamed. Only root can move a read-only one.
func moveReadOnlyDir(src, dst int, name string, mode uint32) error {
	return errors.Join(unix.Fchmodat(src, name, mode|0o200, 0), unix.Renameat(src, name, dst, name), unix.Fchmodat(dst, name, mode, 0))
}
