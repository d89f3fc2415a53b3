package sharedfs

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/internal/shareddir"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// maxSharedDirs bounds the directories that each node checks. They are in the job's meta.
	maxSharedDirs = 32
	// maxSampledTasks bounds the tasks whose paths are examined, because each costs requests to a network file system.
	maxSampledTasks = 256
)

// sharedDirs are the directories that a node must share with this machine.
type sharedDirs struct {
	list []shareddir.Dir // the first is the working directory
	real []string        // their paths without links
	seen map[string]bool
}

// workingDir is read once, because the runs of a feed share workers only if they have the same meta.
var workingDir = sync.OnceValues(func() (shareddir.Dir, error) {
	path, err := os.Getwd()
	if err != nil {
		return shareddir.Dir{}, fmt.Errorf("find the working directory: %w", err)
	}
	return shareddir.Stat(path)
})

// listSharedDirs returns the directories that each node checks before it runs a task.
func (t *Transport) listSharedDirs() ([]shareddir.Dir, error) {
	cwd, err := workingDir()
	if err != nil {
		return nil, err
	}
	d := sharedDirs{seen: map[string]bool{}}
	d.append(cwd, userfile.RealPath(string(cwd.Path)))
	if t.work.Command.UsesOut() {
		out, err := shareddir.Stat(filepath.Dir(t.out.Dir.Hidden("")))
		if err != nil {
			return nil, err
		}
		d.append(out, userfile.RealPath(string(out.Path)))
	}
	if !t.work.Request.Feed { // see workingDir
		d.addInputs(t.work)
	}
	return d.list, nil
}

func (d *sharedDirs) append(dir shareddir.Dir, realPath string) {
	d.list = append(d.list, dir)
	d.real = append(d.real, realPath)
}

// addInputs adds the directories of -with, of the items, and of the links among the relative paths of the command.
func (d *sharedDirs) addInputs(w *workload.Work) {
	for _, path := range w.Request.Resume.Shared() {
		d.add(path, false)
	}
	names, ofMember := w.Command.Names()
	samples := 0
	if w.Plan != nil && w.Pieces == nil {
		samples = min(w.Plan.Len(), maxSampledTasks)
	}
	for i := range samples {
		member := w.FirstMember(i * w.Plan.Len() / samples)
		names = append(names, ofMember(member)...)
		if w.List.Kind == items.Files {
			item := strings.TrimRight(w.List.Values(member)[0], "/")
			d.add(filepath.Dir(item), false)
			d.add(item, true)
		}
	}
	for _, name := range names {
		if !filepath.IsAbs(name.Text) { // which may be the node's on purpose
			d.add(name.Text, true)
		}
	}
}

// add adds the nearest directory of a path, unless the others imply it. With onlyLinks, a link must lead there.
func (d *sharedDirs) add(path string, onlyLinks bool) {
	if d.seen[path] || len(d.list) >= maxSharedDirs {
		return
	}
	d.seen[path] = !onlyLinks
	path, info := findNearest(path)
	resolved, direct := userfile.RealPath(path), filepath.Clean(path)
	if info == nil || resolved == "" {
		return
	}
	if !filepath.IsAbs(path) {
		direct = filepath.Join(d.real[0], path)
	}
	if onlyLinks && resolved == direct {
		return
	}
	if !info.IsDir() { // an editor replaces a file
		resolved, direct = filepath.Dir(resolved), filepath.Dir(direct)
	}
	if userfile.RealPath(direct) != resolved { // otherwise the node follows the links itself, which may lead to another mount point
		direct = resolved
	}
	dir, err := shareddir.Stat(direct)
	if err == nil && !d.implies(dir, resolved) {
		d.append(dir, resolved)
	}
}

// implies reports whether a directory is below one of the list, on the same device.
func (d *sharedDirs) implies(dir shareddir.Dir, realPath string) bool {
	for i, other := range d.real {
		rel, err := filepath.Rel(other, realPath)
		if err == nil && filepath.IsLocal(rel) && d.list[i].Device == dir.Device {
			return true
		}
	}
	return false
}

// findNearest returns a path or its nearest ancestor that is a directory or a data file. The link to a program, such as the Python of a
// virtualenv, may lead to the node's own. The result has no attributes if there is no such path.
func findNearest(path string) (string, fs.FileInfo) {
	for {
		info, err := os.Stat(path)
		if err == nil && (info.IsDir() || info.Mode().IsRegular() && info.Mode()&0o111 == 0) {
			return path, info
		}
		if path == filepath.Dir(path) {
			return path, nil
		}
		path = filepath.Dir(path)
	}
}
