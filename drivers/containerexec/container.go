package containerexec

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
)

// container is what any runtime needs to know of an execution.
type container struct {
	exec.Launch
	conf    *config
	img     *image
	program string // the runtime

	task       task
	mounts     []*driverpb.Mount // parents first
	imageDir   string            // the image's working directory, if collecting has replaced it
	privateDir string            // of the runtime, on the host; "" if it needs none
}

// resolve sets the mounts and the task. With likeContainerd, a task without a collected output starts in the image's directory.
func (c *container) resolve(likeContainerd bool) error {
	self, err := selfPath()
	if err != nil {
		return fmt.Errorf("find the agent's binary: %w", err)
	}
	in, others, err := drivers.CutWorkingDir(c.Start.GetMounts())
	if err != nil {
		return err
	}
	var mounts []*driverpb.Mount // of those with one target, the last counts
	add := func(source, target string) { mounts = append(mounts, &driverpb.Mount{Source: source, Target: target}) }
	addOwn := func(source, target string) {
		mounts = append(mounts, &driverpb.Mount{Source: source, Target: target, Exclusive: true})
	}
	// Programs and their arguments may spell a path of the host with or without its links. A write to a spelling that is not mounted
	// would end in the container's own files.
	addHostPath := func(p string) (resolved string) {
		add(p, path.Clean(p))
		resolved, err := filepath.EvalSymlinks(p)
		if err != nil || resolved == "/" { // the runtime reports a missing source
			return path.Clean(p)
		}
		add(resolved, resolved)
		return resolved
	}
	if !c.conf.WritableRoot {
		addOwn(c.Tmp, "/tmp")
		addOwn(c.Tmp, "/var/tmp")
	}
	dir, imageDir := in.InWorkspace(others), path.Clean("/"+c.img.config.WorkingDir)
	switch {
	case dir != "":
	case c.conf.WorkDir != "":
		if path.Clean(c.Dir) == "/" {
			return errors.New("a container cannot run in place in the host's root directory")
		}
		dir = addHostPath(c.Dir) // so that .. leads where it does on the host
	case in.Output != "":
		if dir = workPath; !c.conf.Shell {
			c.imageDir = imageDir
		}
		addOwn(c.Dir, dir)
	case c.conf.Cwd != "" || likeContainerd || len(in.Files) == 0 && imageDir != "/":
		dir = cmp.Or(c.conf.Cwd, imageDir)
		for _, m := range in.Files {
			mounts = append(mounts, &driverpb.Mount{Source: m.GetSource(), Target: path.Join(dir, m.GetTarget()), ReadOnly: true})
		}
	default:
		dir = workPath
		addOwn(c.Dir, dir)
	}
	for _, p := range c.conf.HostPaths {
		addHostPath(p)
	}
	c.task = task{Argv: c.img.argv(c.conf), Env: c.environment(), Dir: dir}
	return c.setMounts(slices.Concat(mounts, others, in.DirsAt(dir),
		[]*driverpb.Mount{{Source: self, Target: initPath, ReadOnly: true}}))
}

// setMounts checks and sorts the mounts.
func (c *container) setMounts(mounts []*driverpb.Mount) error {
	byTarget := map[string]*driverpb.Mount{}
	for _, m := range mounts {
		byTarget[m.GetTarget()] = m
	}
	for _, target := range slices.Sorted(maps.Keys(byTarget)) {
		m := byTarget[target]
		if p := m.GetSource() + target; !utf8.ValidString(p) || strings.Contains(p, "\r") {
			return fmt.Errorf("%s cannot mount %q: the path is not UTF-8, or has a carriage return", path.Base(c.program), m.GetSource())
		}
		if m.GetNoSymlinks() {
			checked, err := newCheckedMount(m)
			if err != nil {
				return fmt.Errorf("mount %s: %w", target, err)
			}
			c.task.Mounts = append(c.task.Mounts, checked)
		}
		c.mounts = append(c.mounts, m)
	}
	return nil
}

// createPrivateDir creates it next to the task's temporary files, so that it goes with them if this process is killed.
func (c *container) createPrivateDir() (err error) {
	if c.privateDir, err = os.MkdirTemp(filepath.Dir(c.Tmp), "container-"); err != nil {
		return fmt.Errorf("create the container's directory: %w", err)
	}
	return nil
}

func (c *container) removePrivateDir() {
	if c.privateDir == "" {
		return
	}
	if err := rmtree.Tree(c.privateDir); err != nil {
		slog.Warn("directory of a container not removed", "error", err)
	}
}
