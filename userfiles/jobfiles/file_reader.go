package jobfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/toolpath"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Read reads a file, or all files of a directory, that the task will find at taskPath. It follows symbolic links. It leaves out the
// files in skip, which is sorted.
func Read(hostPath, taskPath string, skip ...string) ([]sheaf.JobFile, error) {
	r := &fileReader{skip: skip}
	info, err := os.Stat(hostPath)
	if err != nil {
		return nil, trimPathError(err)
	}
	if err := r.walk(hostPath, taskPath, info); err != nil {
		return nil, err
	}
	if err := jobspec.CheckUploadedSizes(r.sizes); err != nil {
		return nil, err
	}
	files := make([]sheaf.JobFile, len(r.sizes))
	for i, s := range r.sizes {
		data, err := ReadLimited(r.hostPaths[i])
		if err != nil {
			return nil, trimPathError(err)
		}
		files[i] = sheaf.JobFile{Path: s.Path, Data: data, Executable: r.executable[i], Modified: r.modified[i]}
	}
	return files, nil
}

// fileReader lists files before they are read.
type fileReader struct {
	ancestors  []fs.FileInfo // of the current directory, to detect cycles
	skip       []string
	dirCount   int
	sizes      []jobspec.FileSize
	hostPaths  []string
	executable []bool
	modified   []time.Time
}

var errTooManyFiles = fmt.Errorf("it has more than %d files or folders: make it an input, as in -input ./data:/in", jobspec.MaxFiles)

func (r *fileReader) walk(hostPath, taskPath string, info fs.FileInfo) error {
	switch {
	case info.Mode().IsRegular():
		if len(r.sizes) >= jobspec.MaxFiles {
			return errTooManyFiles
		}
		r.sizes = append(r.sizes, jobspec.FileSize{Path: taskPath, Bytes: info.Size()})
		r.hostPaths = append(r.hostPaths, hostPath)
		r.executable = append(r.executable, IsExecutable(hostPath, info))
		r.modified = append(r.modified, time.Unix(0, info.ModTime().UnixNano()).UTC()) // within the years that JSON has
		return nil
	case !info.IsDir():
		return fmt.Errorf("%s is neither a file nor a folder", hostPath)
	}
	if slices.ContainsFunc(r.ancestors, func(dir fs.FileInfo) bool { return os.SameFile(dir, info) }) {
		return fmt.Errorf("%s is a link to a folder around it", hostPath)
	}
	r.dirCount++
	if r.dirCount > jobspec.MaxFiles { // symbolic links can repeat them endlessly
		return errTooManyFiles
	}
	r.ancestors = append(r.ancestors, info)
	defer func() { r.ancestors = r.ancestors[:len(r.ancestors)-1] }()
	entries, err := os.ReadDir(hostPath)
	if err != nil {
		return trimPathError(err)
	}
	for _, e := range entries {
		_, skipped := slices.BinarySearch(r.skip, filepath.Join(hostPath, e.Name()))
		isVCS := e.IsDir() && toolpath.VersionControl.Has(e.Name())
		if skipped || isVCS {
			continue
		}
		info, err := os.Stat(filepath.Join(hostPath, e.Name()))
		if err != nil {
			return trimPathError(err)
		}
		if err := r.walk(filepath.Join(hostPath, e.Name()), path.Join(taskPath, e.Name()), info); err != nil {
			return err
		}
	}
	return nil
}

// ReadLimited reads a file that may have grown since it was found.
func ReadLimited(hostPath string) ([]byte, error) {
	data, err := userfile.ReadFile(hostPath, sheaf.MaxTaskFileBytes+1)
	if err == nil && len(data) > sheaf.MaxTaskFileBytes {
		err = fmt.Errorf("%s is being written to", hostPath)
	}
	return data, err
}

// trimPathError removes the name of the operation from a file system error.
func trimPathError(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("%s: %w", e.Path, e.Err)
	}
	return err
}

func fileError(name string, err error) error {
	return sheaf.Invalid.Errorf("file %q of the job: %s", name, phrase.WithHint(err))
}

// ReadBlock returns a file block without content, with that of the file in dir.
func ReadBlock(dir string, block sheaf.JobFile) (sheaf.JobFile, error) {
	files, err := Read(filepath.Join(dir, filepath.FromSlash(block.Path)), block.Path)
	if err != nil {
		return block, fileError(block.Path, err)
	}
	if len(files) != 1 || files[0].Path != block.Path {
		return block, sheaf.Invalid.Errorf("file %q of the job is a folder: name its files, or add -file %s", block.Path, block.Path)
	}
	f := files[0]
	f.Executable, f.Template = f.Executable || block.Executable, block.Template
	return f, nil
}
