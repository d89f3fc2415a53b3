package exec

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/filelock"
)

// An execution has its own writable directories: one for temporary files and, unless the client provides one,
// a working directory. Creating and deleting them takes as long as starting a program. So each slot keeps its
// two directories, and after each execution checks whether they are still as new.

// scratchRoots are the parent directories of a driver's slots.
type scratchRoots struct {
	work string
	tmp  string
	lock *os.File // of tmp; may be nil
	stop func()   // ends its signs of life
}

// Names of the directories and links.
const (
	workPrefix = "work-"
	tmpPrefix  = "sheaf-exec"
	linkSuffix = ".tmp"
	workLink   = "work"   // in the root of temporary files; points to the root of working directories
	ownerLink  = "cgroup" // in the same root; has the name of the driver's cgroups
)

// createRoots creates the roots for a state directory. Temporary files go to the usual place: its path is
// short, as sockets need, and accessible to any user that a program changes to. The state directory has a
// link to them, by which the next driver finds the leftovers of a killed one.
func createRoots(state, temp, owner string) (_ *scratchRoots, err error) {
	if state == "" {
		return nil, errors.New("the driver has no state directory: Recover was not called")
	}
	if err := os.MkdirAll(state, 0o711); err != nil {
		return nil, fmt.Errorf("create the state directory: %w", err)
	}
	work, err := os.MkdirTemp(state, workPrefix)
	if err != nil {
		return nil, fmt.Errorf("create the working directories: %w", err)
	}
	r := &scratchRoots{work: work}
	defer func() {
		if err != nil { // the next execution retries
			err = errors.Join(err, r.remove())
		}
	}()
	if temp, err = filepath.Abs(cmp.Or(temp, os.TempDir())); err != nil { // tasks have other working directories
		return nil, err
	}
	if r.tmp, err = filelock.MkdirTemp(temp, tmpPrefix); err == nil {
		err = os.Symlink(r.tmp, r.work+linkSuffix)
	} else {
		r.tmp, err = os.MkdirTemp(state, workPrefix)
	}
	if err == nil {
		// The lock marks the directory as in use, for removeAbandoned and for systemd-tmpfiles.
		err = r.lockTemp()
	}
	if err == nil { // programs may change their user
		err = errors.Join(os.Symlink(r.work, filepath.Join(r.tmp, workLink)), os.Symlink(owner, filepath.Join(r.tmp, ownerLink)),
			os.Chmod(r.work, rootMode), os.Chmod(r.tmp, rootMode))
	}
	if err != nil {
		return nil, fmt.Errorf("create the directory for temporary files: %w", err)
	}
	return r, nil
}

// rootMode is the mode of a root once it is locked.
const rootMode = 0o711

func (r *scratchRoots) lockTemp() (err error) {
	if r.lock, err = os.OpenFile(r.tmp, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0); err == nil {
		filelock.Wait(r.lock, filelock.Shared)
		r.stop = filelock.KeepAlive(r.tmp)
	}
	return err
}

// remove deletes the roots.
func (r *scratchRoots) remove() error {
	if r.lock != nil {
		r.stop()
		defer r.lock.Close()
	}
	var err error
	if r.tmp != "" {
		err = rmtree.Tree(r.tmp)
	}
	return errors.Join(err, rmtree.Tree(r.work+linkSuffix), rmtree.Tree(r.work))
}

// removeStaleRoots deletes the roots of killed drivers with this state directory, and terminates the processes that still
// use them. owner names the cgroups of this driver.
func removeStaleRoots(state, owner string) error {
	entries, err := os.ReadDir(state)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	var paths []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), workPrefix) {
			paths = append(paths, filepath.Join(state, e.Name()))
		}
	}
	for _, path := range paths {
		if tmp, err := os.Readlink(path); err == nil && strings.HasPrefix(filepath.Base(tmp), tmpPrefix) {
			r := &scratchRoots{work: strings.TrimSuffix(path, linkSuffix), tmp: tmp}
			_ = r.lockTemp() // waits for removeAbandoned in another driver; tmp may be gone
			r.killProcesses()
			if earlier := r.cgroupOwner(); earlier != owner {
				errs = append(errs, removeCgroups(earlier))
			}
			errs = append(errs, r.remove())
		}
	}
	for _, path := range paths { // those without a link
		errs = append(errs, rmtree.Tree(path))
	}
	return errors.Join(errs...)
}

// recheckAfter is how long a directory is assumed to exist after it was last seen.
const recheckAfter = time.Second

// scratchDir is a directory that each execution finds empty.
type scratchDir struct {
	path        string
	mode        uint32
	owner       uint32      // user and group; 0 is this process's
	dir         int         // open; -1 if there is none
	cleanStat   unix.Stat_t // its state when it was new
	lastChecked time.Time   // time of the last check
	clean       bool        // it was as new then
}

func newScratchDir(root string, slot int, mode uint32) *scratchDir {
	return &scratchDir{path: filepath.Join(root, strconv.Itoa(slot)), mode: mode, dir: -1}
}

// ensure creates the directory if it does not exist or was deleted.
func (s *scratchDir) ensure() error {
	if s.dir >= 0 && (time.Since(s.lastChecked) < recheckAfter || s.pathMatches(&s.cleanStat)) {
		return nil
	}
	return s.recreate()
}

// pathMatches reports whether the path still leads to the directory that is describes.
func (s *scratchDir) pathMatches(stat *unix.Stat_t) bool {
	var pathStat unix.Stat_t
	return unix.Lstat(s.path, &pathStat) == nil && pathStat.Ino == stat.Ino && pathStat.Dev == stat.Dev
}

// checkClean reports whether the directory is still as new after an execution.
func (s *scratchDir) checkClean() bool {
	s.clean = s.isClean()
	return s.clean
}

func (s *scratchDir) isClean() bool {
	if s.dir < 0 {
		return true
	}
	var stat unix.Stat_t
	if unix.Fstat(s.dir, &stat) != nil {
		return false
	}
	s.lastChecked = time.Now()
	if stat.Mode != s.cleanStat.Mode || stat.Uid != s.cleanStat.Uid || stat.Gid != s.cleanStat.Gid || !s.pathMatches(&stat) {
		return false
	}
	empty, err := rmtree.Empty(s.dir) // unchanged times prove nothing: some file systems have only whole seconds
	return err == nil && empty
}

// recreate replaces the directory with a new one.
func (s *scratchDir) recreate() error {
	if err := s.remove(); err != nil {
		return err
	}
	if err := unix.Mkdir(s.path, s.mode); err != nil {
		return fmt.Errorf("create %s: %w", s.path, err)
	}
	dir, err := unix.Open(s.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		s.dir, s.lastChecked = dir, time.Now()
		if s.owner != 0 {
			err = unix.Fchown(dir, int(s.owner), int(s.owner))
		}
		err = errors.Join(err, unix.Fchmod(dir, s.mode), unix.Fstat(dir, &s.cleanStat)) // independent of the umask
	}
	if err != nil {
		return fmt.Errorf("open %s: %w", s.path, err)
	}
	return nil
}

func (s *scratchDir) remove() error {
	if s.dir >= 0 {
		closeFD(s.dir)
		s.dir = -1
	}
	if err := rmtree.Tree(s.path); err != nil {
		return fmt.Errorf("delete %s: %w", s.path, err)
	}
	return nil
}
