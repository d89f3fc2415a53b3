package command

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// readFiles reads a file, or all files of a folder, that travel with a job as the given path. It reads through links.
// Of a folder it leaves out the files in skip, which is sorted.
func readFiles(host, as string, skip ...string) ([]sheaf.JobFile, error) {
	r := &fileReader{skip: skip}
	info, err := os.Stat(host)
	if err != nil {
		return nil, cause(err)
	}
	if err := r.find(host, as, info); err != nil {
		return nil, err
	}
	if err := jobspec.CheckFileSizes(r.sizes); err != nil {
		return nil, err
	}
	files := make([]sheaf.JobFile, len(r.sizes))
	for i, s := range r.sizes {
		data, err := readWhole(r.hosts[i])
		if err != nil {
			return nil, cause(err)
		}
		files[i] = sheaf.JobFile{Path: s.Path, Data: data, Executable: r.executable[i]}
	}
	return files, nil
}

// fileReader lists files before they are read.
type fileReader struct {
	above      []fs.FileInfo // the folders around the current one
	skip       []string
	folders    int
	sizes      []jobspec.FileSize
	hosts      []string
	executable []bool
}

var errManyFiles = fmt.Errorf("it has more than %d files or folders: make it an input, as in -input ./data:/in", jobspec.MaxFiles)

// versions are folders that hold the history of the others.
var versions = []string{".git", ".hg", ".svn", ".jj"}

func (r *fileReader) find(host, as string, info fs.FileInfo) error {
	switch {
	case info.Mode().IsRegular():
		if len(r.sizes) >= jobspec.MaxFiles {
			return errManyFiles
		}
		r.sizes = append(r.sizes, jobspec.FileSize{Path: as, Bytes: info.Size()})
		r.hosts, r.executable = append(r.hosts, host), append(r.executable, isExecutable(host, info))
		return nil
	case !info.IsDir():
		return fmt.Errorf("%s is neither a file nor a folder", host)
	}
	if slices.ContainsFunc(r.above, func(dir fs.FileInfo) bool { return os.SameFile(dir, info) }) {
		return fmt.Errorf("%s is a link to a folder around it", host)
	}
	if r.folders++; r.folders > jobspec.MaxFiles { // links can repeat them without end
		return errManyFiles
	}
	r.above = append(r.above, info)
	defer func() { r.above = r.above[:len(r.above)-1] }()
	entries, err := os.ReadDir(host)
	if err != nil {
		return cause(err)
	}
	for _, e := range entries {
		if _, skipped := slices.BinarySearch(r.skip, filepath.Join(host, e.Name())); skipped ||
			e.IsDir() && slices.Contains(versions, e.Name()) {
			continue
		}
		info, err := os.Stat(filepath.Join(host, e.Name()))
		if err != nil {
			return cause(err)
		}
		if err := r.find(filepath.Join(host, e.Name()), path.Join(as, e.Name()), info); err != nil {
			return err
		}
	}
	return nil
}

// readWhole reads a file that may have grown since it was found.
func readWhole(host string) ([]byte, error) {
	f, err := os.Open(host)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, jobspec.MaxFileBytes+1))
	if err == nil && len(data) > jobspec.MaxFileBytes {
		err = fmt.Errorf("%s is being written to", host)
	}
	return data, err
}

// cause returns an error of the file system with its path and without the operation.
func cause(err error) error {
	var at *fs.PathError
	if errors.As(err, &at) {
		return fmt.Errorf("%s: %w", at.Path, at.Err)
	}
	return err
}
