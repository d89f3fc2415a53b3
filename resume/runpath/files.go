package runpath

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// MaxListed bounds the entries, other than items, of a directory or glob that the command names: each small file is read.
const MaxListed = 2000

// RealPath returns a path without links, or as it is if it does not exist.
func RealPath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil && path != "" {
		return resolved
	}
	return path
}

// IsCommon reports whether an absolute path is a directory that all programs use.
func IsCommon(path string) bool {
	return IsWithin(path, "/dev", "/proc", "/sys") ||
		slices.Contains([]string{"/", "/tmp", "/var/tmp", "/bin", "/usr/bin", filepath.Clean(os.TempDir())}, path)
}

// IsWithin reports whether a clean path is one of some directories, or is below one.
func IsWithin(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return subpath.Within(path, dir) })
}

// IsDir reports whether a path leads to a directory.
func IsDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// IsGone reports whether nothing is at a path.
func IsGone(path string) bool {
	_, err := netfs.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// IsDeleted is IsGone, except behind a link that leads nowhere, as to a disk that is not mounted.
func IsDeleted(path string) bool {
	existing := path
	for IsGone(existing) && existing != filepath.Dir(existing) {
		existing = filepath.Dir(existing)
	}
	return existing != path && IsDir(existing)
}

// IsJournal reports whether a path is that of a journal of a database that exists. Even readers create and remove those, and their content
// moves into the database.
func IsJournal(path string) bool {
	database := sheaf.JournalOf(path)
	return database != "" && IsInput(database)
}

// IsInput reports whether a path is a regular file to which the output of this process is not redirected.
func IsInput(path string) bool {
	info, err := os.Stat(path)
	stdout, stderr := outputStreams()
	return err == nil && info.Mode().IsRegular() && !os.SameFile(info, stdout) && !os.SameFile(info, stderr)
}

var outputStreams = sync.OnceValues(func() (stdout, stderr fs.FileInfo) {
	stdout, _ = os.Stdout.Stat() // SameFile accepts nil
	stderr, _ = os.Stderr.Stat()
	return stdout, stderr
})

// IsScript reports whether a file has a script's extension or begins with #!.
func IsScript(path string) bool {
	return scriptscan.HasCodeExt(path) || bytes.HasPrefix(ReadHead(path), []byte("#!"))
}

// ReadHead returns the first bytes of a regular file.
func ReadHead(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // only read
	head := make([]byte, 256)
	n, _ := io.ReadFull(f, head)
	return head[:n]
}
