package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// A shell finds each input and output under its name in its working directory. They are directories, because find and tar do not follow
// a link. An output is a plain one, so that the script may remove it. An input is a second mount or, without mounts, is renamed there.

// NamedDirs describes how the inputs of a shell get into its working directory.
type NamedDirs struct {
	Inputs []sheaf.Input
	// HasMounts means that the driver mounts. With AtHostPaths, the task sees its working directory at its path on the host.
	HasMounts, AtHostPaths bool
	// IsWorker means that the directories are those of a [WorkerSpace].
	IsWorker bool
}

// canHaveDirs is false for the workers whose working directory changes with each partition, or cannot get mounts.
func canHaveDirs(job *sheaf.Job, node Node) bool {
	collectsDir := slices.ContainsFunc(job.Outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir })
	return job.Task.Worker == nil || !node.IsPod && !collectsDir && job.Task.Workspace == nil
}

// NamedDirs returns nil unless the task is a shell.
func (t *Task) NamedDirs(job *sheaf.Job, hasMounts bool) *NamedDirs {
	if t == nil || !t.hasDirs {
		return nil
	}
	w := job.Task.Workspace
	inputs := slices.DeleteFunc(job.MountedInputs(), func(in sheaf.Input) bool { return w != nil && inWorkspace(w, in.Name) })
	slices.SortFunc(inputs, func(a, b sheaf.Input) int { return cmp.Compare(a.Mount, b.Mount) }) // each after the one around it
	return &NamedDirs{Inputs: inputs, HasMounts: hasMounts, AtHostPaths: w != nil && job.Task.Driver == "exec",
		IsWorker: job.Task.Worker != nil}
}

// RecordsFailures reports whether the task needs a working directory of the client for the checks of its script.
func (t *Task) RecordsFailures() bool {
	return t != nil && t.script != nil && t.script.RecordsFailures()
}

// renames reports whether the inputs must be on the file system of the working directory.
func (d *NamedDirs) renames() bool { return d != nil && !d.HasMounts }

// mountsFor returns the mounts that show an input, and those within it, below its name in the directory work.
func (d *NamedDirs) mountsFor(in sheaf.Input, mounts []*driverpb.Mount, work string) (added []*driverpb.Mount) {
	for _, m := range mounts {
		if !m.GetReadOnly() || !path.IsAbs(m.GetTarget()) || !sheaf.PathWithin(m.GetTarget(), in.Mount) {
			continue
		}
		second := &driverpb.Mount{Source: m.GetSource(), Target: path.Join(in.Name, m.GetTarget()[len(in.Mount):]), ReadOnly: true,
			NoSymlinks: m.GetNoSymlinks(), Owned: m.GetOwned(), IsDirectory: !d.AtHostPaths, Files: m.GetFiles()}
		if d.AtHostPaths {
			second.Target = path.Join(work, second.GetTarget())
		}
		added = append(added, second)
	}
	slices.SortFunc(added, func(a, b *driverpb.Mount) int { return cmp.Compare(a.GetTarget(), b.GetTarget()) })
	return added
}

func findMount(mounts []*driverpb.Mount, target string) *driverpb.Mount {
	if i := slices.IndexFunc(mounts, func(m *driverpb.Mount) bool { return m.GetTarget() == target }); i >= 0 {
		return mounts[i]
	}
	return nil
}

// workingDir returns the directory in which a shell starts.
func (s *Space) workingDir(needsShellDir bool) string {
	if m := findMount(s.Mounts, sheaf.WorkingDir); m != nil && s.workspaceDir != "" {
		return m.GetSource()
	}
	if i := slices.IndexFunc(s.Outputs, func(o output.Dir) bool { return o.Target == sheaf.WorkingDir }); i >= 0 {
		return s.Outputs[i].Host
	}
	if needsShellDir {
		return s.ShellDir()
	}
	return s.Scratch
}

// placeDirs puts the inputs and outputs into the working directory.
func (s *Space) placeDirs(ctx context.Context, q Request) error {
	work, d := s.workingDir(q.ShellDir), q.NamedDirs
	for _, o := range s.Outputs { // [Space.TakeDirs] moves it to the store
		if o.Target == sheaf.WorkingDir {
			continue
		}
		dir := filepath.Join(work, o.Name)
		if err := cmp.Or(os.Mkdir(dir, 0o777), os.Chmod(dir, 0o777), Chown(q.User, dir)); err != nil {
			return err
		}
		findMount(s.Mounts, o.Target).Source = dir
	}
	var borrowed []move
	for _, in := range d.Inputs {
		m, dir := findMount(s.Mounts, in.Mount), filepath.Join(work, in.Name)
		var err error
		switch {
		case m == nil || d.HasMounts:
			err = os.Mkdir(dir, 0o755)
			s.Mounts = append(s.Mounts, d.mountsFor(in, s.Mounts, work)...)
		case s.isShared(m):
			borrowed, m.Source = append(borrowed, move{own: m.GetSource(), fixed: dir, target: in.Mount}), dir
		default:
			err = s.renameInput(m, dir)
		}
		if err != nil {
			return err
		}
		s.inputDirs = append(s.inputDirs, dir)
	}
	return s.borrow(ctx, borrowed)
}

// isShared reports whether other executions use the source of a mount too.
func (s *Space) isShared(m *driverpb.Mount) bool {
	return !sheaf.PathWithin(m.GetSource(), s.dir) && (s.copiesDir == "" || !sheaf.PathWithin(m.GetSource(), s.copiesDir))
}

// renameInput moves a staged input to dir. One that was staged within another has moved with that, and is linked instead.
func (s *Space) renameInput(m *driverpb.Mount, dir string) error {
	from := m.GetSource()
	for _, outer := range s.renamed {
		if rest, isWithin := strings.CutPrefix(from, outer.own+"/"); isWithin {
			m.Source = filepath.Join(outer.fixed, rest)
			return linkTree(m.GetSource(), dir)
		}
	}
	if err := os.Rename(from, dir); err != nil {
		return err
	}
	s.renamed, m.Source = append(s.renamed, move{own: from, fixed: dir}), dir
	return nil
}

// takeInputs removes the inputs from the working directory.
func (s *Space) takeInputs(job *sheaf.Job, work string) (err error) {
	s.giveBack()
	for _, m := range s.renamed {
		if os.Rename(m.fixed, m.own) != nil { // the task has removed its copy
			s.skeleton = nil
		}
	}
	s.renamed = nil
	for _, in := range job.Inputs {
		if w := job.Task.Workspace; w == nil || !inWorkspace(w, in.Name) {
			err = errors.Join(err, rmtree.Tree(filepath.Join(work, in.Name)))
		}
	}
	return err
}

// namedFixedDir returns the directory of a worker's working directory in which it sees a mount, or "".
func (s *Space) namedFixedDir(m *driverpb.Mount) string {
	if s.namedDirs == nil {
		return ""
	}
	if i := slices.IndexFunc(s.Outputs, func(o output.Dir) bool { return o.Target == m.GetTarget() }); i >= 0 {
		return filepath.Join(s.workerDir, s.Outputs[i].Name)
	}
	if i := slices.IndexFunc(s.namedDirs.Inputs, func(in sheaf.Input) bool { return in.Mount == m.GetTarget() }); i >= 0 &&
		!s.namedDirs.HasMounts {
		return filepath.Join(s.workerDir, s.namedDirs.Inputs[i].Name)
	}
	return ""
}

// createNamedDirs creates the mount points and the trees of broadcast inputs for a bound space like s, which may be nil.
func (s *Space) createNamedDirs() error {
	if s == nil || s.namedDirs == nil {
		return nil
	}
	for _, m := range s.workerTrees {
		if err := linkProtected(m.own, m.fixed); err != nil {
			return fmt.Errorf("link %s: %w", m.target, err)
		}
	}
	for _, in := range s.namedDirs.Inputs {
		if err := os.MkdirAll(filepath.Join(s.workerDir, in.Name), 0o755); err != nil {
			return err
		}
	}
	return nil
}
