package containerd

import (
	"cmp"
	"path"
	"slices"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// outputWorkDir is the working directory of executions whose working directory is an output. The image's own would hide
// the image's files, or be the root.
const outputWorkDir = "/run/sheaf-work"

// resolveDirs sets an execution's working directory and home.
func (s *session) resolveDirs(e *execution) error {
	t, err := s.driver.template(e.start.GetHandle())
	if err == nil {
		err = t.resolveWorkDir(e)
	}
	if err == nil {
		t.home.resolveHome(e)
	}
	return err
}

// resolveWorkDir sets an execution's working directory, and gives the mounts in it their paths in the container.
func (t *template) resolveWorkDir(e *execution) error {
	e.dir = cmp.Or(e.conf.Cwd, t.spec.Process.Cwd)
	in, mounts, err := drivers.CutWorkingDir(e.start.GetMounts())
	if err != nil || in.Output == "" && len(in.Files) == 0 {
		return err
	}
	mounts = slices.Clip(mounts)
	if dir := in.InWorkspace(mounts); dir != "" {
		e.dir = dir
	} else if in.Output != "" {
		e.dir, e.imageDir = outputWorkDir, t.spec.Process.Cwd
		mounts = append(mounts, &driverpb.Mount{Source: in.Output, Target: e.dir, Owned: e.conf.Shell})
	}
	mounts = append(mounts, in.DirsAt(e.dir)...)
	if e.conf.Shell && e.dir == outputWorkDir { // a script may change its files, as with the other runtimes
		e.start.Mounts, e.imageDir = mounts, ""
		return in.CopyFiles(in.Output)
	}
	for _, m := range in.Files {
		mounts = append(mounts, &driverpb.Mount{Source: m.GetSource(), Target: path.Join(e.dir, m.GetTarget()), ReadOnly: true})
	}
	e.start.Mounts = mounts
	return nil
}
