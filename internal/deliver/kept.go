package deliver

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// This file fills .sheaf-kept-files, which has a directory for each command.

const (
	// whyFile has a line with the reason for each file.
	whyFile = "WHY.txt"
	// ignoreFile keeps a directory out of version control.
	ignoreFile = ".gitignore"
	// maxTops limits the search for a .sheaf-kept-files that the user may write to.
	maxTops = 100
)

// NewID returns a name for the directory of a command.
func NewID() string { return time.Now().Format("20060102-150405-") + strings.ToLower(rand.Text()[:6]) }

var (
	commandID = sync.OnceValue(NewID)
	// keeping prevents that two values of Dir find the same name unused.
	keeping sync.Mutex
)

// Reserve returns an unused path in the FS for a version of a name that has to be kept, and records why. Journals follow their database.
func (d *Dir) Reserve(name string, why Reason) (string, error) {
	keeping.Lock()
	defer keeping.Unlock()
	dir, err := d.reserve(why, false, name, name)
	if err != nil {
		return "", fmt.Errorf("keep %q: %w", d.label(d.path(name)), err)
	}
	d.note(dir, why, name)
	return dir + "/" + d.keptName(name), nil
}

// Copy keeps a copy of a file that something else is about to change, unless there is one.
func (d *Dir) Copy(name string, why Reason) error {
	if info, _ := d.fsys.Lstat(d.path(name)); databaseOf(name) == "" && !d.HasJournal(name, info) && d.hasCopy(name) {
		return nil
	}
	to, err := d.Reserve(name, why)
	if err != nil {
		return err
	}
	if err := copyFile(d.fsys, d.path(name), to, true); err != nil {
		return fmt.Errorf("keep %q: %w", d.label(d.path(name)), err)
	}
	return nil
}

// hasCopy reports whether an earlier command has kept the bytes of a file under its name. A hard link would share the next edit.
func (d *Dir) hasCopy(name string) bool {
	kept := d.keptName(name)
	return slices.ContainsFunc(d.earlier(), func(dir string) bool {
		isEqual, isLinked := compare(d.fsys, dir+"/"+kept, d.path(name))
		return isEqual && !isLinked
	})
}

// keep moves files into one directory, and returns that. If isBrief, the caller means to discard them, and the directory has no others.
func (d *Dir) keep(why Reason, isBrief bool, steps ...*step) (dir string, err error) {
	keeping.Lock()
	defer keeping.Unlock()
	names := make([]string, len(steps))
	for i, s := range steps {
		names[i] = s.Name
	}
	if dir, err = d.reserve(why, isBrief, cmp.Or(databaseOf(names[0]), names[0]), names...); err == nil {
		err = d.moveAside(dir, steps)
	}
	if err != nil {
		return "", fmt.Errorf("keep %q: %w", d.label(steps[0].path), err)
	}
	if !isBrief {
		d.note(dir, why, names[0])
	}
	return dir, nil
}

// moveAside renames files into a directory. From another file system, all are copied before the first is removed.
func (d *Dir) moveAside(dir string, steps []*step) error {
	var copied []*step
	for _, s := range steps {
		to := dir + "/" + d.keptName(s.Name)
		err := d.fsys.Rename(s.path, to)
		if errors.Is(err, syscall.EXDEV) && !s.old.IsDir() {
			if slices.ContainsFunc(steps, (*step).isOpen) {
				return errors.New("it is open for writing, and on another file system\nclose it first")
			}
			copied, err = append(copied, s), copyFile(d.fsys, s.path, to, true)
		}
		if err != nil {
			return err
		}
	}
	for _, s := range copied {
		if now, err := d.fsys.Lstat(s.path); err != nil || !isSameVersion(s.old, now) {
			return cmp.Or(err, errors.New("it has changed while it was copied"))
		}
	}
	for _, s := range copied {
		if err := d.fsys.Remove(s.path); err != nil {
			return err
		}
	}
	return nil
}

// discard removes the directory of a brief keep. Reminders name what stays.
func (d *Dir) discard(dir string, steps []*step) {
	for _, s := range steps {
		kept := dir + "/" + d.keptName(s.Name)
		if info, err := d.fsys.Lstat(kept); err != nil || !info.ModTime().Equal(s.old.ModTime()) || d.mayHaveWriter(kept, info) {
			return // it was opened just before it moved
		}
	}
	for _, s := range steps {
		if d.fsys.Remove(dir+"/"+d.keptName(s.Name)) != nil {
			return
		}
	}
	for name := path.Dir(d.keptName(steps[0].Name)); name != "."; name = path.Dir(name) {
		_ = d.fsys.Remove(dir + "/" + name)
	}
	for _, name := range []string{dir + "/" + whyFile, dir + "/" + ignoreFile, dir, parent(dir)} { // the last may have others
		_ = d.fsys.Remove(name)
	}
}

// keptName returns the path of a file below the directory of a command. One from outside the user's directory has its absolute path.
func (d *Dir) keptName(name string) string {
	if !filepath.IsLocal(name) {
		name, _ = hostpath.Abs(d.label(d.path(name))) // without a working directory, nothing can be moved
		name = filepath.Clean("/" + name[len(filepath.VolumeName(name)):])[1:]
	}
	first, rest, isNested := strings.Cut(filepath.ToSlash(filepath.Clean(name)), "/")
	if strings.EqualFold(first, whyFile) || strings.EqualFold(first, ignoreFile) {
		first += ".2"
	}
	if isNested {
		return first + "/" + rest
	}
	return first
}

// reserve creates the parents of some names in a directory of this command, records the reason, and returns that directory. It has neither
// the file main nor its journals yet, so two versions of a database never meet there.
func (d *Dir) reserve(why Reason, isBrief bool, main string, names ...string) (dir string, err error) {
	for ; ; d.number++ {
		id := numbered(commandID(), d.number)
		if isBrief {
			id = NewID()
		}
		if dir, err = d.makeCommandDir(id); err != nil {
			return "", err
		}
		if err = d.prepareName(dir, main); !errors.Is(err, errTaken) {
			break
		}
	}
	if err != nil {
		return "", err
	}
	var lines []byte
	for _, name := range names {
		lines = fmt.Appendf(lines, "%s %q: %s\n", why, d.keptName(name), reasons[why].why)
	}
	// A full disk must not keep files from being renamed there. Without a line, they count as only copies.
	if f, err := d.fsys.OpenFile(dir+"/"+whyFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err == nil {
		_ = durable.AppendAndClose(f, lines)
	}
	return dir, nil
}

func (d *Dir) prepareName(dir, name string) error {
	kept := d.keptName(name)
	if err := MakeParents(d.fsys, dir, kept, d.path(name)); err != nil {
		return err
	}
	for _, suffix := range append([]string{""}, sheaf.JournalSuffixes...) {
		if info, err := lstat(d.fsys, dir+"/"+kept+suffix); info != nil || err != nil {
			return cmp.Or(err, errTaken)
		}
	}
	return nil
}

// makeCommandDir creates a directory in the first .sheaf-kept-files that is no link, and that the user may write to.
func (d *Dir) makeCommandDir(id string) (dir string, err error) {
	model := d.dir + "/." // it may be a link
	for n := 1; n <= maxTops; n++ {
		top := join(d.dir, numbered(workdir.KeptDir, n))
		if err = makeLike(d.fsys, top, model); errors.Is(err, errTaken) {
			continue
		} else if err != nil {
			break
		}
		dir = top + "/" + id
		switch err = makeLike(d.fsys, dir, model); {
		case err == nil:
			hideFromGit(d.fsys, dir)
			return dir, nil
		case !errors.Is(err, fs.ErrPermission) && !errors.Is(err, fs.ErrNotExist): // the latter if another command has just removed it
			return "", err
		}
	}
	return "", err
}

// HideFromGit keeps a directory out of version control, if the disk has the space.
func HideFromGit(dir string) { hideFromGit(Host, dir) }

func hideFromGit(fsys FS, dir string) {
	if f, err := fsys.OpenFile(dir+"/"+ignoreFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666); err == nil {
		_, _ = f.WriteString("*\n")
		_ = f.Close()
	}
}

// listKept returns the directories within another in which any command or release has kept files.
func listKept(fsys FS, dir string) (dirs []string) {
	names, _ := readNames(fsys, dir, func(name string) bool { return earlierReason(name) != "" }) // the next command finds them
	for _, name := range names {
		top := join(dir, name)
		if info, err := fsys.Lstat(top); err != nil || !info.IsDir() {
			continue
		}
		if !strings.HasPrefix(name, workdir.KeptDir) {
			dirs = append(dirs, top)
			continue
		}
		ids, _ := readNames(fsys, top, func(string) bool { return true }) // it may be another user's
		for _, id := range ids {
			dirs = append(dirs, top+"/"+id)
		}
	}
	return dirs
}

func numbered(name string, n int) string {
	if n == 1 {
		return name
	}
	return name + "." + strconv.Itoa(n)
}

// FreePath returns a path, with a number after it if it is taken.
func FreePath(path string) string {
	for n := 1; ; n++ {
		if _, err := os.Lstat(numbered(path, n)); err != nil {
			return numbered(path, n)
		}
	}
}
