//go:build linux

package pod

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/moby/sys/mountinfo"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/sheaf"
)

// mounts puts the directories of one execution into the fixed mounts of the pod.
type mounts struct {
	shape []sheaf.PodMount
	list  []*driverpb.Mount
}

// find returns the index of a mount in the shape, or -1.
func (m mounts) find(x *driverpb.Mount) int {
	return slices.IndexFunc(m.shape, func(s sheaf.PodMount) bool { return s.Path == x.GetTarget() })
}

// backing returns where this process may write the files of a mount, even if that is read-only.
func backing(index int) string { return filepath.Join(pod.Root, pod.MountDir(index)) }

// isWorkerDir reports whether the client itself moves the files of each partition into and out of a mount, while a worker runs.
func (m mounts) isWorkerDir(index int) bool {
	return slices.ContainsFunc(m.list, func(x *driverpb.Mount) bool { return x.GetSource() == backing(index) })
}

// fill links the inputs. Sheaf's own directories, which are below /run, become symbolic links.
func (m mounts) fill() error {
	for _, x := range m.list {
		var err error
		if i := m.find(x); i < 0 {
			err = os.Symlink(x.GetSource(), x.GetTarget())
		} else if x.GetReadOnly() && !m.isWorkerDir(i) {
			err = linkTree(x.GetSource(), backing(i))
		}
		if err != nil {
			return fmt.Errorf("mount %s: %w", x.GetTarget(), err)
		}
	}
	return nil
}

// linkDirs gives a shell its inputs in its working directory, where a pod cannot mount.
func linkDirs(dirs []*driverpb.Mount) error {
	for _, x := range dirs {
		if err := linkTree(x.GetSource(), x.GetTarget()); err != nil && !errors.Is(err, fs.ErrExist) { // it has come with the one around it
			return fmt.Errorf("link %s: %w", x.GetTarget(), err)
		}
	}
	for _, x := range dirs {
		if err := stage.ProtectDirs(x.GetTarget()); err != nil {
			return err
		}
	}
	return nil
}

// useOwnOutputs points the variables of a shell's outputs at their directories in its working directory. What it writes to their fixed
// paths is added at the end.
func (m mounts) useOwnOutputs(workDir string, env []string) {
	for _, x := range m.list {
		if x.GetReadOnly() || filepath.Dir(x.GetSource()) != workDir {
			continue
		}
		for i, variable := range env {
			if name, value, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "SHEAF_OUTPUT_") && value == x.GetTarget() {
				env[i] = name + "=" + x.GetSource()
			}
		}
	}
}

func linkTree(from, to string) error {
	return filepath.WalkDir(from+"/", func(name string, e fs.DirEntry, err error) error {
		target := filepath.Join(to, name[len(from):])
		switch {
		case err != nil:
			return err
		case e.IsDir():
			return os.MkdirAll(target, 0o755)
		}
		if err = os.Link(name, target); errors.Is(err, syscall.EXDEV) { // secrets stay in memory
			return os.Symlink(name, target)
		}
		return err
	})
}

// collect moves the outputs to their directories.
func (m mounts) collect() (err error) {
	for _, x := range m.list {
		if i := m.find(x); i >= 0 && !x.GetReadOnly() && !m.isWorkerDir(i) {
			err = errors.Join(err, m.each(i, func(name string) error {
				return move(filepath.Join(backing(i), name), filepath.Join(x.GetSource(), name))
			}))
		}
	}
	return err
}

// move renames a file or a directory. Only root can move a directory while it is read-only.
func move(from, to string) error {
	if isDir(to) && isDir(from) { // a shell has written to both paths of an output
		entries, err := os.ReadDir(from)
		for _, e := range entries {
			err = errors.Join(err, move(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
		}
		return err
	}
	if _, err := os.Lstat(to); err == nil {
		return fmt.Errorf("%s was written both by its fixed path and in the working directory: use only one", filepath.Base(to))
	}
	err := os.Rename(from, to)
	if info, statErr := os.Lstat(from); errors.Is(err, fs.ErrPermission) && statErr == nil && info.IsDir() {
		return errors.Join(os.Chmod(from, info.Mode()|0o200), os.Rename(from, to), os.Chmod(to, info.Mode()))
	}
	return err
}

// clear removes all that a task can have written outside of the client's directories.
func (m mounts) clear() (err error) {
	for i := range m.shape {
		if m.isWorkerDir(i) {
			continue
		}
		err = errors.Join(err, m.each(i, func(name string) error { return rmtree.Tree(filepath.Join(backing(i), name)) }))
	}
	shared, _ := os.ReadDir("/dev/shm") // it may be missing
	for _, e := range shared {
		if !strings.HasPrefix(e.Name(), "sheaf") { // the client keeps secrets there
			err = errors.Join(err, rmtree.Tree("/dev/shm/"+e.Name()))
		}
	}
	return err
}

// each calls do for the entries of a mount, except those that lead to another one.
func (m mounts) each(index int, do func(name string) error) error {
	_ = os.Chmod(backing(index), 0o777) // a task may have protected it; one of another user cannot have
	entries, err := os.ReadDir(backing(index))
	for _, e := range entries {
		seen := filepath.Join(m.shape[index].Path, e.Name())
		if !slices.ContainsFunc(mountPoints(), func(point string) bool { return sheaf.PathWithin(point, seen) }) {
			err = errors.Join(err, do(e.Name()))
		}
	}
	return err
}

// mountPoints include those of the user and of webhooks, such as /run/secrets/….
var mountPoints = sync.OnceValue(func() (points []string) {
	mounts, _ := mountinfo.GetMounts(nil) // every container has /proc
	for _, m := range mounts {
		points = append(points, m.Mountpoint)
	}
	return points
})

func isDir(name string) bool {
	info, err := os.Lstat(name)
	return err == nil && info.IsDir()
}
