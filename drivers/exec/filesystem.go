package exec

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
)

// filesystem is what a program sees of files when the slot's thread forks it.
type filesystem struct {
	dir        string // the working directory, as the program sees it
	hostDir    string // the same, as this process does
	workDir    drivers.WorkingDir
	defaultEnv []string
	close      func() // returns the thread to the host's view
}

// openFilesystem prepares the directories and mounts of an execution. ownDir is its work_dir, or "".
func (t *slot) openFilesystem(start *driverpb.Start, ownDir string) (*filesystem, error) {
	workDir, mounts, err := drivers.CutWorkingDir(start.GetMounts())
	if err != nil {
		return nil, err
	}
	hostDir, err := t.prepareWorkingDir(ownDir, cmp.Or(workDir.Output, start.GetWorkDir()))
	if err != nil {
		return nil, err
	}
	f := &filesystem{dir: hostDir, hostDir: hostDir, workDir: workDir, close: func() {}}
	inPlace := ownDir != ""
	if t.session.driver.isolation != nil {
		if f.dir, mounts, err = t.isolate(start, hostDir, inPlace, mounts); err != nil {
			return nil, err
		}
	}
	if len(workDir.Dirs) > 0 && t.hostNS >= 0 && f.dir == hostDir { // one path for all executions, so that they share views
		f.dir = t.fixedWorkDir()
		_ = unix.Mkdir(f.dir, 0o755) // usually it exists, and the mount reports other errors
		mounts = append(slices.Clip(mounts), &driverpb.Mount{Source: hostDir, Target: f.dir})
	}
	t.setPlace(hostDir, inPlace, mounts)
	f.defaultEnv = t.defaultEnv
	switch {
	case t.hostNS >= 0:
		err = t.mountFilesystem(f, start.GetHandle(), mounts)
	case !t.usesLandlock(start):
		err = workDir.CopyFiles(f.dir)
	}
	if err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

// prepareWorkingDir returns the user's own directory, or else the client's, or else the slot's.
func (t *slot) prepareWorkingDir(ownDir, clientDir string) (string, error) {
	if ownDir == "" {
		return t.prepareDirs(clientDir)
	}
	dir := ownDir
	if dir == "." {
		dir = t.session.callerDir
	}
	if !filepath.IsAbs(dir) {
		return "", fmt.Errorf("work_dir %q is not absolute", ownDir)
	}
	if d := t.session.driver; d.shell() != nil && d.Runtime == nil { // the task needs no directory of the slot
		return dir, nil
	}
	return t.prepareDirs(dir)
}

// mountFilesystem moves the slot's thread into a mount namespace with the execution's mounts. f must be closed after an error too.
func (t *slot) mountFilesystem(f *filesystem, handle string, mounts []*driverpb.Mount) error {
	files, err := detachFiles(f.workDir.Files)
	if err != nil {
		closeMounts(files)
		return err
	}
	var dirs []detachedMount
	defer func() { closeMounts(dirs) }()
	for _, m := range f.workDir.DirsAt(f.dir) {
		fd, _, err := mount.Hold(m, mount.WithBelow)
		if err != nil {
			closeMounts(files)
			return err
		}
		dirs = append(dirs, detachedMount{m.GetTarget(), fd})
	}
	bound, err := detachBound(mounts, f.workDir.DirsAt(f.dir))
	if dirs = append(dirs, bound...); err != nil {
		closeMounts(files)
		return err
	}
	leave, err := t.enterView(handle, mounts, len(files)+len(bound) > 0)
	f.close = func() {
		leave()
		closeMounts(files)
	}
	if err != nil {
		return err
	}
	for _, d := range dirs {
		if err := attach(d.fd, d.target); err != nil {
			return fmt.Errorf("mount %s: %w", d.target, err)
		}
	}
	if len(dirs) > 0 && t.view != nil {
		mountsChanged(t.view.mountinfo) // these changes are ours
	}
	if len(mounts) > 0 && t.tmp != nil {
		f.dir, f.defaultEnv = t.resolveInView(f.dir)
	}
	return t.asUser(func() error { return attachFiles(f.dir, files) })
}

// fixedWorkDir returns where all programs see their working directory, if that is a mount.
func (t *slot) fixedWorkDir() string {
	return filepath.Join(filepath.Dir(filepath.Dir(t.work.path)), drivers.FixedWorkName)
}
