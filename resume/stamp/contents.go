package stamp

import (
	"io/fs"
	"sync/atomic"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// contents decide how this process sees files, as its working directory does. A process runs one command.
var contents atomic.Pointer[deps.Contents]

// UseContents has all stamps, and Lstat, use the attributes that some contents have recorded. With nil they start from nothing.
func UseContents(c *deps.Contents) { contents.Store(c) }

// Contents returns those of UseContents. Without any, they know no file at each call.
func Contents() *deps.Contents {
	if c := contents.Load(); c != nil {
		return c
	}
	return deps.NewContents()
}

// Disk returns the files of this machine with their recorded attributes.
func Disk() deps.Disk { return deps.Disk{Contents: Contents()} }

// Lstat is os.Lstat with the recorded attributes.
func Lstat(path string) (fs.FileInfo, error) {
	info, err := netfs.Lstat(path)
	if err != nil || !info.Mode().IsRegular() {
		return info, err
	}
	return Contents().Observe(path, info, deps.View{}), nil
}
