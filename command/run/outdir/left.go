package outdir

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/command/userfile"
)

// MaxLeft limits the files that Left counts, and so its time in a large directory.
const MaxLeft = 1000

// leftFiles has what Left needs to know about the commits.
type leftFiles struct {
	// outs is true for the {out} of each commit, and false for its parents. It is nil if the directory was empty at the start.
	outs map[string]bool
	// parents has the directories that directly contain an {out}.
	parents map[string]bool
	// repeated is the time of the newest result of the same command that a commit has replaced.
	repeated time.Time
}

func (d *Dir) noteOut(name string) {
	if d.left.outs == nil {
		return
	}
	if d.left.parents == nil {
		d.left.parents = map[string]bool{}
	}
	name = path.Clean(name)
	d.left.parents[path.Dir(name)] = true
	if d.left.outs[name] = true; d.UsesStem {
		d.left.outs[strings.TrimSuffix(name, path.Ext(name))] = true
	}
	for ; path.Dir(name) != name; name = path.Dir(name) {
		if parent := path.Dir(name); !d.left.outs[parent] {
			d.left.outs[parent] = false
		}
	}
}

// atOut reports whether a name is an {out}, or one with a suffix such as .ckpt or _001.
func (l *leftFiles) atOut(name string) bool {
	for i := len(name) - 1; i > 0 && name[i] != '/'; i-- {
		if strings.IndexByte("._-", name[i]) >= 0 && l.outs[name[:i]] {
			return true
		}
	}
	return l.outs[name]
}

// Left returns how many files from before the run remain at or beside the {out} of committed partitions, and the path of one. It leaves
// out those that an earlier run of the same command has reported. It is valid before Close.
func (d *Dir) Left() (count int, example string) {
	began, err := d.lock.Stat() // by the clock of the file system
	if err != nil || len(d.left.outs) == 0 {
		return 0, ""
	}
	beside := d.IsResult != nil && !d.hasSources()
	var walk func(dir string, inOut bool)
	walk = func(dir string, inOut bool) {
		entries, _ := os.ReadDir(d.Path(dir)) // a task could not list it either
		for _, e := range entries {
			name := path.Join(dir, e.Name())
			if _, taken := d.Owner(name); taken || count == MaxLeft || strings.HasPrefix(e.Name(), ".sheaf-") {
				continue
			}
			_, onPath := d.left.outs[name]
			atOut, isDir := inOut || d.left.atOut(name), e.IsDir()
			if onPath && e.Type()&fs.ModeSymlink != 0 { // a commit follows it
				info, err := os.Stat(d.Path(name))
				isDir = err == nil && info.IsDir()
			}
			if isDir && (atOut || onPath) {
				walk(name, atOut)
			} else if (atOut || beside && d.left.parents[dir] && d.isForeign(e)) && d.isLeft(e, began.ModTime()) {
				if count++; count == 1 {
					example = d.Path(name)
				}
			}
		}
	}
	walk(".", d.left.outs["."])
	return count, example
}

// hasSources reports whether the directory contains items or the working directory, and so is expected to have other files than results.
func (d *Dir) hasSources() bool {
	rel, err := filepath.Rel(d.realPath, userfile.RealPath("."))
	return d.hasItems || err == nil && filepath.IsLocal(rel)
}

// isForeign reports whether an entry is a visible file with content that the command has not written.
func (d *Dir) isForeign(e fs.DirEntry) bool {
	if e.IsDir() || strings.HasPrefix(e.Name(), ".") {
		return false
	}
	info, err := e.Info()
	return err == nil && info.Size() > 0 && !d.IsResult(info)
}

func (d *Dir) isLeft(e fs.DirEntry, began time.Time) bool {
	info, err := e.Info()
	return err == nil && info.ModTime().Before(began) && (!info.ModTime().Before(d.left.repeated) || d.IsResult(info))
}
