package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

// DropLinks removes the links to inputs and outputs from the working directory of a shell task whose processes have all ended. A
// directory in the place of an output's link, as after `rm -rf o; mkdir o`, becomes that output. It reports whether only the files of the
// job remain.
func (s *Space) DropLinks(job *sheaf.Job, files []sheaf.JobFile) (clean bool, err error) {
	dir := s.Scratch
	if NeedsShellDir(job) {
		dir = s.ShellDir()
	}
	if i := slices.IndexFunc(s.Outputs, func(o output.Dir) bool { return o.Target == sheaf.WorkingDir }); i >= 0 {
		dir = s.Outputs[i].Host
	}
	for _, in := range job.Inputs {
		if link := filepath.Join(dir, in.Name); isAbsoluteLink(link) {
			err = errors.Join(err, os.Remove(link))
		}
	}
	for _, o := range s.Outputs {
		if o.Target != sheaf.WorkingDir {
			err = errors.Join(err, dropOutputLink(filepath.Join(dir, o.Name), o))
		}
	}
	return hasOnlyJobFiles(dir, files) && !changedCopy(dir, files), err
}

// hasOnlyJobFiles reports whether every entry of dir is one of the job's files, or a directory of one.
func hasOnlyJobFiles(dir string, files []sheaf.JobFile) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false
	}
	for _, e := range entries {
		if !slices.ContainsFunc(files, func(f sheaf.JobFile) bool { return strings.HasPrefix(f.Path+"/", e.Name()+"/") }) {
			return false
		}
	}
	return true
}

// changedCopy reports whether a task has changed its copy of one of the job's files.
func changedCopy(dir string, files []sheaf.JobFile) bool {
	if len(files) == 0 {
		return false
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false
	}
	defer func() { _ = root.Close() }() // only read
	return slices.ContainsFunc(files, func(f sheaf.JobFile) bool {
		info, err := root.Lstat(f.Path)
		return err == nil && !info.ModTime().Equal(cmp.Or(f.Modified, fileModTime)) && !unchanged(root, f)
	})
}

func dropOutputLink(link string, o output.Dir) error {
	info, err := os.Lstat(link)
	target, _ := os.Readlink(link) // "" for a file or a directory
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case target != "" && (target == o.Target || target == o.Host):
		return os.Remove(link)
	case !info.IsDir():
		return sheaf.Invalid.Errorf("the task has replaced output %q with a file or a link", o.Name).
			WithHintf("an output is a directory: write to %s/NAME", o.Name)
	}
	err = rmtree.Tree(o.Host)
	if err == nil {
		err = os.Rename(link, o.Host)
	}
	if err != nil {
		return fmt.Errorf("keep the directory with which the task has replaced output %q: %w", o.Name, err)
	}
	return nil
}

func isAbsoluteLink(path string) bool {
	target, err := os.Readlink(path)
	return err == nil && filepath.IsAbs(target)
}
