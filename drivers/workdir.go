package drivers

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// WorkingDir describes the mounts in an execution's working directory.
type WorkingDir struct {
	Output string            // directory of the host that is the working directory; "" lets the driver choose
	Dirs   []*driverpb.Mount // the inputs of a shell; their targets are relative, and exist
	Files  []*driverpb.Mount // the job's own files; their targets are relative
}

// FixedWorkName is where, in the directory of the driver exec, programs with mounts see their working directory.
const FixedWorkName = "task"

// WorkspaceMount is the target of the mount with all of a workspace. Containers get it in addition to the working directory.
const WorkspaceMount = workdir.Mount

// InWorkspace returns the path of the working directory below [WorkspaceMount], or "" if the mounts have no workspace.
func (d WorkingDir) InWorkspace(mounts []*driverpb.Mount) string {
	for _, m := range mounts {
		if m.GetTarget() == WorkspaceMount && sheaf.PathWithin(d.Output, m.GetSource()) {
			return WorkspaceMount + d.Output[len(m.GetSource()):]
		}
	}
	return ""
}

// CutWorkingDir separates the mounts in the working directory from those at absolute paths.
func CutWorkingDir(mounts []*driverpb.Mount) (dir WorkingDir, others []*driverpb.Mount, err error) {
	for i, m := range mounts {
		t := m.GetTarget()
		switch {
		case path.IsAbs(t):
			if others != nil {
				others = append(others, m)
			}
			continue
		case t == sheaf.WorkingDir:
			dir.Output = m.GetSource()
		case !filepath.IsLocal(t) || path.Clean(t) != t:
			return dir, nil, fmt.Errorf("mount %s: not a clean path in the working directory", t)
		case m.GetIsDirectory():
			dir.Dirs = append(dir.Dirs, m)
		default:
			dir.Files = append(dir.Files, m)
		}
		if others == nil { // the first in the working directory
			others = append(make([]*driverpb.Mount, 0, len(mounts)), mounts[:i]...)
		}
	}
	if others == nil {
		others = mounts
	}
	return dir, others, nil
}

// DirsAt returns the mounts of Dirs for a working directory.
func (d WorkingDir) DirsAt(dir string) (mounts []*driverpb.Mount) {
	for _, m := range d.Dirs {
		mounts = append(mounts, &driverpb.Mount{Source: m.GetSource(), Target: path.Join(dir, m.GetTarget()), ReadOnly: true,
			NoSymlinks: m.GetNoSymlinks(), Owned: m.GetOwned(), Exclusive: m.GetExclusive(), Files: m.GetFiles()})
	}
	return mounts
}

// CopyFiles copies the job's files into a working directory on the host.
func (d WorkingDir) CopyFiles(dir string) error {
	for _, m := range d.Files {
		if err := CopyFile(m.GetSource(), filepath.Join(dir, m.GetTarget())); err != nil {
			return fmt.Errorf("put file %q of the job in place: %w", m.GetTarget(), err)
		}
	}
	return nil
}

// CopyFile creates a copy of a file, with its mode and time.
func CopyFile(from, to string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	info, err := src.Stat()
	if err != nil {
		return err
	}
	dst, err := CreateFile(to, info.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src) // shares the blocks if the file system can
	return errors.Join(err, dst.Close(), os.Chtimes(to, info.ModTime(), info.ModTime()))
}

// CreateFile creates a new file, with its directories.
func CreateFile(path string, mode os.FileMode) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if !errors.Is(err, os.ErrNotExist) {
		return f, err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
}
