package exec

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
)

// A job's own files are the same files for all executions. With mounts, each of them is mounted
// read-only on an empty file in the working directory. Without, a program could change them whatever their mode is, so
// it gets copies.

// detachedMount is a detached mount of a job's file.
type detachedMount struct {
	target string // relative to the working directory
	fd     int
}

// detachFiles opens the files while paths refer to the host. The caller must release the result, even after an error.
func detachFiles(files []*driverpb.Mount) (mounts []detachedMount, err error) {
	for _, m := range files {
		fd, _, err := mount.Hold(&driverpb.Mount{Source: m.GetSource(), Target: "/" + m.GetTarget(), ReadOnly: true}, mount.WithoutBelow)
		if err != nil {
			return mounts, fmt.Errorf("file %q of the job: %w", m.GetTarget(), err)
		}
		mounts = append(mounts, detachedMount{m.GetTarget(), fd})
	}
	return mounts, nil
}

func closeMounts(mounts []detachedMount) {
	for _, h := range mounts {
		closeFD(h.fd)
	}
}

// attachFiles mounts the files in the working directory. The calling thread is in the program's view.
func attachFiles(dir string, mounts []detachedMount) error {
	if dir == "/" && len(mounts) > 0 { // see slot.visible
		return errors.New("an input hides the directory for the files of the job: mount it elsewhere")
	}
	for _, h := range mounts {
		entryPath := filepath.Join(dir, h.target)
		f, err := drivers.CreateFile(entryPath, 0o644)
		if err == nil {
			err = f.Close()
		}
		if err == nil {
			err = unix.MoveMount(h.fd, "", unix.AT_FDCWD, entryPath, unix.MOVE_MOUNT_F_EMPTY_PATH)
		}
		if err != nil {
			return fmt.Errorf("put file %q of the job in place: %w", h.target, err)
		}
	}
	return nil
}

// hasExtraFiles reports whether a working directory has other files than the job's own, or a changed copy of one.
func hasExtraFiles(dir string, files []*driverpb.Mount) bool {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	if len(files) == 0 {
		defer closeFD(fd)
		empty, err := rmtree.Empty(fd)
		return err == nil && !empty
	}
	d := os.NewFile(uintptr(fd), dir)
	defer d.Close()
	jobFiles := map[string]bool{}
	for _, m := range files {
		if isChangedCopy(m.GetSource(), filepath.Join(dir, m.GetTarget())) {
			return true
		}
		top, _, _ := strings.Cut(m.GetTarget(), "/")
		jobFiles[top] = true
	}
	names, _ := d.Readdirnames(len(jobFiles) + 1) // one more than can be ours
	for _, name := range names {
		if !jobFiles[name] {
			return true
		}
	}
	return false
}

// isChangedCopy reports whether a task has written to its copy of a file. A mount leaves an empty file.
func isChangedCopy(from, to string) bool {
	copied, err := os.Lstat(to)
	if err != nil || copied.Size() == 0 {
		return false
	}
	original, err := os.Stat(from)
	return err == nil && (copied.Size() != original.Size() || copied.ModTime().After(original.ModTime()))
}
