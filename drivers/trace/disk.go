package trace

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/deps"
)

// disk gives the tracer the files of a task. The task's own directory may have another path outside its mounts, and one that its user
// cannot walk.
type disk struct {
	dir, hostDir string   // both "" if the task works in place
	opened       *os.File // keeps hostDir valid until the next task, or the collector; nil for a task without a user
}

func openDisk(s Settings) (disk, error) {
	d := disk{dir: resolveLinks(s.Private), hostDir: resolveLinks(s.HostPrivate)}
	if s.User == 0 || d.dir == "" {
		return d, nil
	}
	var err error
	if d.opened, err = os.OpenFile(d.hostDir, unix.O_PATH|unix.O_DIRECTORY, 0); err != nil {
		return disk{}, err
	}
	d.hostDir = "/proc/self/fd/" + strconv.Itoa(int(d.opened.Fd())) + "/."
	return d, nil
}

func (d disk) close() {
	if d.opened != nil {
		_ = d.opened.Close() // only a path
	}
}

// isPrivate reports whether a path is in the task's own directory.
func (d disk) isPrivate(path string) bool { return d.dir != "" && deps.IsBelow(path, d.dir) }

// hostPath returns where the tracer finds a path of the task.
func (d disk) hostPath(path string) string {
	if d.dir == d.hostDir || !d.isPrivate(path) {
		return path
	}
	return d.hostDir + path[len(d.dir):]
}

// kindOnly stamps a file whose content does not matter.
func (d disk) kindOnly(path string) deps.Stamp {
	info, err := os.Lstat(d.hostPath(path))
	if err != nil {
		return deps.Stamp{}
	}
	return deps.Stamp{Kind: deps.KindOf(info.Mode())}
}

// attributesOnly stamps a file without reading it. Such stamps only show whether the task has changed the file.
func (d disk) attributesOnly(path string) deps.Stamp {
	info, err := os.Lstat(d.hostPath(path))
	if err != nil {
		return deps.Stamp{}
	}
	stamp := deps.Stamp{Kind: deps.KindOf(info.Mode())}
	if stamp.Kind == deps.File {
		inode, changed := deps.InodeState(info)
		stamp.Content = deps.Mix(uint64(info.Size()), inode, uint64(changed))
	}
	return stamp
}

// walk visits a path and all that can be read below it, until visit returns false.
func (d disk) walk(root string, visit func(path string) bool) bool {
	if !visit(root) {
		return false
	}
	if d.kindOnly(root).Kind != deps.Dir {
		return true
	}
	for _, name := range (deps.Disk{}).Names(d.hostPath(root)) {
		if !d.walk(absolute(root, name), visit) {
			return false
		}
	}
	return true
}
