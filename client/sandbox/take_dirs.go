package sandbox

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/copytree"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// TakeDirs removes the inputs from the working directory of a shell whose processes have all ended, and moves its outputs to the store.
// It reports whether only the files of the job remain. A failure that a check of the script has recorded is its error.
func (s *Space) TakeDirs(job *sheaf.Job, files []sheaf.JobFile) (clean bool, err error) {
	if s.workerDir != "" && s.workingDir(false) == s.Scratch { // its directories stay
		return true, takeFailure(s.workerDir, job)
	}
	dir := s.workingDir(NeedsShellDir(job))
	err = errors.Join(takeFailure(dir, job), s.takeInputs(job, dir))
	for _, o := range s.Outputs {
		if o.Target != sheaf.WorkingDir {
			err = errors.Join(err, takeOutput(filepath.Join(dir, o.Name), o))
		}
	}
	return hasOnlyJobFiles(dir, files) && !changedCopy(dir, files), err
}

// takeFailure removes the record of a failed check, and returns it as an error.
func takeFailure(dir string, job *sheaf.Job) error {
	name := filepath.Join(dir, shellscript.FailureFile)
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0) // the task may have put anything there
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var line string
	if err == nil {
		line, _ = bufio.NewReader(io.LimitReader(f, 200)).ReadString('\n') // a full disk leaves it empty
		_ = f.Close()
	}
	_ = os.Remove(name) // otherwise the next partition of a worker fails too
	_, script := launchConfig(&job.Task, true)
	failure := (&Task{script: script}).Explain("a command in a substitution of shell has failed", 0, line)
	return sheaf.Invalid.New(failure.Cause).WithHint(failure.Hint)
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

// takeOutput moves an output from the working directory to the store. A link stands for it in the shell of a worker, and in one that an
// earlier release has started.
func takeOutput(dir string, o output.Dir) error {
	info, err := os.Lstat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		if target, _ := os.Readlink(dir); target == o.Target || target == o.Host {
			return os.Remove(dir)
		}
		return sheaf.Invalid.Errorf("the task has replaced output %q with a file or a link", o.Name).
			WithHintf("an output is a directory: write to %s/NAME", o.Name)
	}
	_ = os.Chmod(dir, info.Mode()|0o700)                            // only root can rename a read-only directory
	if err = unix.Rename(dir, o.Host); errors.Is(err, unix.EXDEV) { // the working directory is in scratch space
		err = cmp.Or(copytree.Copy(dir, o.Host), rmtree.Tree(dir))
	}
	if err != nil {
		return fmt.Errorf("store output %q: %w", o.Name, err)
	}
	return nil
}
