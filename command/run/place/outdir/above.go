package outdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// A path that a task derives from {out} may lead above the output directory. So the directories of the tasks are in a mirror of its
// parents, which all tasks share: .sheaf-out-1/up/project/res/0-sheaf-task stands for project/res/txt. The mirror begins with links to
// real entries, and whatever else it has at the end of the run moves into place. None of that costs anything per task.

const (
	// TaskSuffix ends the name of a directory that stands for the output directory.
	TaskSuffix = "-sheaf-task"
	// LinkMark precedes the last name in the target of a link of the mirror, which sets it apart from a task's own.
	LinkMark = "/././"
	// OwnNames matches what Sheaf puts in the staging directory of a run that has a mirror.
	OwnNames = `(up|lock|items|origin|results\.csv|link[0-9]+|file-[0-9]+-[0-9]+)`

	mirrorName   = "up"
	mirrorLevels = 3
	// maxLinks limits the entries of a directory that the mirror links to, and so the time that a run needs to start.
	maxLinks = 200
	// aboveName is the kept directory with what tasks wrote to the mirror, and could not be moved into place.
	aboveName = "above"
)

var (
	ownName = lazy.Regexp(`^` + OwnNames + `$`)
	// taskName matches the beginning of a name that a task has derived from its directory, as in $dir.log.
	taskName = lazy.Regexp(`^(?:attempt-\d+-)?\d+` + TaskSuffix)
)

// mirror stands for the parents of an output directory. Its paths are absolute, and have no links.
type mirror struct {
	out           string // the output directory
	root, realTop string // the highest directory of the mirror, and the one that it stands for
	tasks         string // the lowest, which stands for the parent of out

	links         []string
	within        string // if set, nothing moves to a place outside it
	placed, taken []string
}

func newMirror(staging string) mirror {
	m := mirror{out: filepath.Dir(staging), root: filepath.Join(staging, mirrorName)}
	m.realTop = m.out
	for range mirrorLevels {
		m.realTop = filepath.Dir(m.realTop)
	}
	m.tasks = filepath.Join(m.root, strings.TrimPrefix(filepath.Dir(m.out), m.realTop))
	return m
}

// levels returns the directories of the mirror, from the lowest.
func (m *mirror) levels() (dirs []string) {
	for dir := m.tasks; len(dir) >= len(m.root); dir = filepath.Dir(dir) {
		dirs = append(dirs, dir)
	}
	return dirs
}

// final returns the path that a clean path stands for.
func (m *mirror) final(path string) string {
	if name, ok := strings.CutPrefix(path, m.tasks+string(filepath.Separator)); ok && taskName.MatchString(name) {
		return m.out + name[len(taskName.FindString(name)):]
	}
	if name, ok := below(m.root, path); ok {
		return filepath.Join(m.realTop, name)
	}
	return path
}

// below returns a path relative to a directory, and whether it is within that.
func below(dir, path string) (string, bool) {
	name, err := filepath.Rel(dir, path)
	return name, err == nil && filepath.IsLocal(name)
}

// OpenForTasks is Open for a directory that tasks write to. confined means that they may not be allowed to write wherever this process
// can, so that their files above the directory move only to places within the working directory.
func (d *Dir) OpenForTasks(confined bool) error {
	if err := d.Open(); err != nil {
		return err
	}
	m := &d.rescuer.mirror
	d.tasks = join(d.staging, filepath.ToSlash(m.tasks[len(d.absStaging)+1:]))
	if confined {
		m.within = userfile.RealPath(".")
	}
	if err := errors.Join(writeOrigin(d.absStaging), os.MkdirAll(m.tasks, 0o777)); err != nil {
		return errors.Join(err, d.Close())
	}
	wd := userfile.RealPath(".")
	for _, level := range m.levels() {
		dir := m.final(level)
		name, isWithin := below(wd, dir)
		isBelowWorkDir := isWithin && name != "."
		if !isBelowWorkDir && !d.LinkAll {
			break
		}
		for _, name := range fewNames(dir) {
			link := filepath.Join(level, name)
			if m.final(link) != m.out && os.Symlink(dir+LinkMark+name, link) == nil { // the next level has one of the names
				m.links = append(m.links, link)
			}
		}
	}
	return nil
}

// fewNames returns the names in a directory, or none if there are more than maxLinks.
func fewNames(dir string) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	if names, _ := f.Readdirnames(maxLinks + 1); len(names) <= maxLinks {
		return names
	}
	return nil
}

// clear empties the staging directory of all that tasks have written outside their own directories, which must be gone. Files move into
// place only if place is set: nobody knows who has written the directory of a dead run. The others move aside.
func (m *mirror) clear(place bool) error {
	if _, err := os.Lstat(m.root); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, link := range m.links {
		if _, err := os.Lstat(link); err != nil {
			m.taken = append(m.taken, m.final(link))
		}
	}
	for _, level := range m.levels() {
		entries, _ := os.ReadDir(level) // what is left is kept
		for _, e := range entries {
			if target, _ := os.Readlink(join(level, e.Name())); strings.HasSuffix(target, filepath.FromSlash(LinkMark)+e.Name()) {
				_ = os.Remove(join(level, e.Name())) // likewise
			}
		}
	}
	if place {
		m.place(m.root)
	}
	staging := filepath.Dir(m.root)
	entries, err := os.ReadDir(staging)
	if err != nil {
		return err
	}
	var left []string
	for _, e := range entries {
		if !ownName.MatchString(e.Name()) {
			left = append(left, join(staging, e.Name()))
		}
	}
	return m.keep(append(left, m.root)) // last, because it tells the next run to look for the others
}

// keep moves the trees that have files into a closed directory.
func (m *mirror) keep(trees []string) error {
	if trees = slices.DeleteFunc(trees, func(path string) bool { return FirstFile(path) == "" }); len(trees) == 0 {
		return nil
	}
	dir, err := m.reserve(aboveName, deliver.Above)
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	for _, path := range trees {
		if err == nil {
			err = deliver.Move(path, join(dir, filepath.Base(path)))
		}
	}
	return err
}

// reserve returns a path for what tasks have left. It may be called during a commit.
func (m *mirror) reserve(name string, why deliver.Reason) (string, error) {
	return deliver.New(deliver.Host, m.out).Reserve(name, why)
}

// place moves the entries of a directory of the mirror into place. It replaces nothing, because the tasks may not have seen it.
func (m *mirror) place(dir string) {
	entries, _ := os.ReadDir(dir) // what is left is kept
	for _, e := range entries {
		from := filepath.Join(dir, e.Name())
		to := m.final(from)
		_, err := os.Lstat(to)
		_, allowed := below(m.within, userfile.RealPath(filepath.Dir(to)))
		switch {
		case dir == m.tasks && taskName.FindString(e.Name()) == e.Name(): // it was written after its commit
		case err == nil && e.IsDir():
			m.place(from)
		case err == nil && deliver.SameContent(from, to):
			_ = os.Remove(from) // otherwise it is kept
		case errors.Is(err, fs.ErrNotExist) && (allowed || m.within == ""):
			err = filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
				if err == nil && e.Type()&fs.ModeSymlink != 0 {
					return m.relink(path)
				}
				return err
			})
			if err == nil && deliver.Move(from, to) == nil {
				m.placed = append(m.placed, to)
			}
		}
	}
}

// relink corrects a link that its move into place would break: a relative one that leads out of the mirror, as from ln -sr, or one that
// spells out a hidden path.
func (m *mirror) relink(link string) error {
	target, err := os.Readlink(link)
	if err != nil {
		return err
	}
	dir, resolved := filepath.Dir(link), userfile.RealPath(link)
	leadsTo := filepath.Join(dir, target)
	_, inMirror := below(m.root, leadsTo)
	switch clean := filepath.Clean(target); {
	case filepath.IsAbs(target) && m.final(clean) != clean:
		target = m.final(clean)
	case filepath.IsAbs(target) && m.final(resolved) != resolved:
		target = m.final(resolved)
	case filepath.IsAbs(target):
		return nil
	case !strings.Contains(target, TaskSuffix) && (inMirror || resolved == ""): // it moves with its target, or has none
		return nil
	default:
		if target, err = filepath.Rel(m.final(dir), m.final(leadsTo)); err != nil {
			return err
		}
	}
	return errors.Join(os.Remove(link), os.Symlink(target, link))
}

// FirstFile returns the first path in a tree that is not a readable directory, or "".
func FirstFile(root string) (first string) {
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error { // returns no error
		if err != nil || !e.IsDir() {
			first = path
			return fs.SkipAll
		}
		return nil
	})
	return first
}

// Above returns the paths above the directory that Close has moved into place, and those of which tasks have moved or removed only the
// mirror's link.
func (d *Dir) Above() (placed, unchanged []string) { return d.rescuer.placed, d.rescuer.taken }
