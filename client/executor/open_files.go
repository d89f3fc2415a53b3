package executor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/workerproc"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// checkClosed returns an error if a file at or below a path is open for writing. It names the file relative to dir.
func checkClosed(dir, path string) error {
	if file := workerproc.FindOpenFile(path); file != "" {
		return stillOpen(strings.TrimPrefix(file, dir+"/"))
	}
	return nil
}

func stillOpen(name string) error {
	return fmt.Errorf("output file %q was still open for writing%s", name, sheaf.MsgStillOpen)
}

// checkOutputsClosed is checkClosed for the directories of outputs.
func checkOutputsClosed(outputs []output.Dir) (err error) {
	for _, o := range outputs {
		err = errors.Join(err, checkClosed(o.Host, o.Host))
	}
	return err
}

// checkProjectClosed is checkClosed for the files that a worker has found in its workspace, before that is collected.
func checkProjectClosed(s *sandbox.Space) error {
	if file := s.FindOpenInWorkspace(workerproc.HasWriter); file != "" {
		return stillOpen(file)
	}
	return nil
}

// checkOutClosed is checkClosed for the out of a request. If that was not written, the worker has changed or added an extension.
func checkOutClosed(out string) error {
	const maxSiblings = 256 // a directory that all partitions share would take ever longer
	dir := filepath.Dir(out)
	if _, err := os.Lstat(out); err == nil {
		return checkClosed(dir, out)
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil // nothing was written
	}
	defer f.Close()
	names, _ := f.Readdirnames(maxSiblings) // it may be empty
	prefix := strings.TrimSuffix(filepath.Base(out), filepath.Ext(out)) + "."
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			err = errors.Join(err, checkClosed(dir, filepath.Join(dir, name)))
		}
	}
	return err
}
