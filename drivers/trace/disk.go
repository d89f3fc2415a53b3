package trace

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// disk gives the tracer the files of a task. The task's own directory may have another path outside its mounts, and one that its user
// cannot walk.
type disk struct {
	dir, hostDir    string   // both "" if the task works in place
	opened          *os.File // keeps hostDir valid until the next task, or the collector; nil for a task without a user
	masked, mounted []string // see Settings
}

func openDisk(s Settings) (disk, error) {
	d := disk{dir: resolveLinks(s.Private), hostDir: resolveLinks(s.HostPrivate),
		masked: resolveAll(s.Masked), mounted: resolveAll(s.Mounted)}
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
func (d disk) isPrivate(path string) bool { return d.dir != "" && subpath.Within(path, d.dir) }

// hostPath returns where the tracer finds a path of the task. It is "" if the tracer would find something else there than the task does.
func (d disk) hostPath(path string) string {
	switch {
	case d.isPrivate(path) && d.dir != d.hostDir:
		return d.hostDir + path[len(d.dir):]
	case !d.isPrivate(path) && deps.LongestAbove(path, d.masked) > deps.LongestAbove(path, d.mounted):
		return ""
	}
	return path
}

// kindAt returns what is at a path.
func (d disk) kindAt(path string) deps.Kind {
	info, err := os.Lstat(d.hostPath(path))
	if err != nil {
		return deps.Absent
	}
	return deps.KindOf(info.Mode())
}

func (d disk) isEmpty(path string) bool {
	info, err := os.Lstat(d.hostPath(path))
	return err == nil && info.Size() == 0
}

// attributes stamps a path without reading it.
func (d disk) attributes(path string) deps.Stamp {
	return deps.Disk{}.Take(d.hostPath(path), deps.AttributesOnly, deps.Stamp{})
}

// walk visits a path and all that can be read below it, until visit returns false.
func (d disk) walk(root string, visit func(path string) bool) bool {
	if !visit(root) {
		return false
	}
	if d.kindAt(root) != deps.Dir {
		return true
	}
	for _, name := range (deps.Disk{}).Names(d.hostPath(root)) {
		if !d.walk(absolute(root, name), visit) {
			return false
		}
	}
	return true
}
