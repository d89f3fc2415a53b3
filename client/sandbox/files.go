package sandbox

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// fileModTime is the modification time of a job's files that have none, so that an output with it is the same on every node.
var fileModTime = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// WriteFiles writes the files of a run's task once for all its executions, and returns their mounts in the working
// directory. Writing them again replaces only changed files, each atomically.
func (r *Root) WriteFiles(run sheaf.RunID, files []sheaf.JobFile) ([]*driverpb.Mount, error) {
	var mounts []*driverpb.Mount
	for _, f := range files {
		if !filepath.IsLocal(f.Path) {
			return nil, sheaf.Invalid.Errorf("file %q leads out of the working directory", f.Path).WithField("task.files")
		}
		to := filepath.Join(r.filesDir(run), f.Path)
		if err := writeFile(to, f); err != nil {
			return nil, fmt.Errorf("write file %q of the job: %w", f.Path, err)
		}
		mounts = append(mounts, &driverpb.Mount{Source: to, Target: f.Path, ReadOnly: true})
	}
	return mounts, nil
}

// ReadFile returns a file that [Root.WriteFiles] has written.
func (r *Root) ReadFile(run sheaf.RunID, path string) ([]byte, error) {
	return os.ReadFile(filepath.Join(r.filesDir(run), path))
}

// RemoveFiles removes the files of a run. None of its executions is running.
func (r *Root) RemoveFiles(run sheaf.RunID) error {
	err := rmtree.Tree(r.filesDir(run))
	r.ForgetRun(run)
	return err
}

// filesDir is the directory of a run's files. Clean removes it, too.
func (r *Root) filesDir(run sheaf.RunID) string { return filepath.Join(r.dir, string(run), "files") }

func writeFile(to string, f sheaf.JobFile) error {
	mode := fs.FileMode(0o644) // cp keeps it; tasks get read-only mounts or copies
	if f.Executable {
		mode = 0o755
	}
	if hasContent(to, f.Data, mode) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return durable.ReplaceWith(to, bytes.NewReader(f.Data), durable.Options{Mode: mode, Modified: cmp.Or(f.Modified, fileModTime)})
}

func hasContent(path string, data []byte, mode fs.FileMode) bool {
	info, err := os.Lstat(path)
	if err != nil || info.Mode() != mode || info.Size() != int64(len(data)) {
		return false
	}
	current, err := os.ReadFile(path)
	return err == nil && bytes.Equal(current, data)
}

// DropFiles removes the files of the job from a working directory that is an output, except those that the task has
// changed. Where the driver mounted them, their mount points are left, which are empty.
func (s *Space) DropFiles(files []sheaf.JobFile) error {
	for _, o := range s.Outputs {
		if o.Target != sheaf.WorkingDir || len(files) == 0 {
			continue
		}
		root, err := os.OpenRoot(o.Host) // the task may have created links that point elsewhere
		if err != nil {
			return fmt.Errorf("open output %q: %w", o.Name, err)
		}
		defer func() { _ = root.Close() }()
		for _, f := range files {
			if unchanged(root, f) {
				if err := root.Remove(f.Path); err != nil {
					return fmt.Errorf("remove file %q of the job from output %q: %w", f.Path, o.Name, err)
				}
			}
		}
	}
	return nil
}

func unchanged(root *os.Root, f sheaf.JobFile) bool {
	info, err := root.Lstat(f.Path)
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	if info.Size() == 0 {
		return true
	}
	isUploaded := f.Source != "" // then the job has only its digest
	if info.Size() > sheaf.MaxTaskFileBytes || (!isUploaded && info.Size() != int64(len(f.Data))) {
		return false
	}
	current, err := root.ReadFile(f.Path)
	if err != nil {
		return false
	}
	return bytes.Equal(current, f.Data) || (isUploaded && sheaf.JobFile{Data: current}.Digest() == f.SHA256)
}
