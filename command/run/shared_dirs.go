package run

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/internal/shareddir"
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

// addInputDirs adds the directories of -with, of the items, and of the links among the relative paths of the command.
func (t sharedFS) addInputDirs(list []shareddir.Dir) []shareddir.Dir {
	d := sharedDirs{list: list, seen: map[string]bool{}}
	for _, dir := range list {
		d.real = append(d.real, userfile.RealPath(string(dir.Path)))
	}
	for _, path := range t.resumeFlags.shared() {
		d.add(path, false)
	}
	names, ofMember := t.command.Names()
	for i := 0; t.plan != nil && t.pieces == nil && i < min(t.plan.Len(), maxSampledTasks); i++ {
		member, _ := t.list.Members(int(t.plan.Items(i * t.plan.Len() / min(t.plan.Len(), maxSampledTasks))[0]))
		if names = append(names, ofMember(member)...); t.list.Kind == items.Files {
			item := strings.TrimRight(t.list.Values(member)[0], "/")
			d.add(filepath.Dir(item), false)
			d.add(item, true)
		}
	}
	for _, name := range names {
		if !filepath.IsAbs(name.Text) { // which may be the node's on purpose
			d.add(name.Text, true)
		}
	}
	return d.list
}

// add adds the nearest directory of a path, unless the others imply it. With onlyLinks, a link must lead there.
func (d *sharedDirs) add(path string, onlyLinks bool) {
	if d.seen[path] || len(d.list) >= maxSharedDirs {
		return
	}
	d.seen[path] = !onlyLinks
	info, err := os.Stat(path)
	// The link to a program, such as the Python of a virtualenv, may lead to the node's own.
	for (err != nil || !info.IsDir() && (!info.Mode().IsRegular() || info.Mode()&0o111 != 0)) && path != filepath.Dir(path) {
		path = filepath.Dir(path)
		info, err = os.Stat(path)
	}
	resolved, direct := userfile.RealPath(path), filepath.Clean(path)
	if !filepath.IsAbs(path) {
		direct = filepath.Join(d.real[0], path)
	}
	if err != nil || resolved == "" || onlyLinks && resolved == direct {
		return
	}
	if !info.IsDir() { // an editor replaces a file
		resolved, direct = filepath.Dir(resolved), filepath.Dir(direct)
	}
	if userfile.RealPath(direct) != resolved { // otherwise the node follows the links itself, which may lead to another mount point
		direct = resolved
	}
	dir, err := shareddir.Stat(direct)
	implied := slices.ContainsFunc(d.real, func(other string) bool {
		rel, err := filepath.Rel(other, resolved)
		return err == nil && filepath.IsLocal(rel) && d.list[slices.Index(d.real, other)].Device == dir.Device
	})
	if err == nil && !implied {
		d.list, d.real = append(d.list, dir), append(d.real, resolved)
	}
}
