package exec

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/internal/filelock"
)

// removeAbandoned deletes the temporary directories of this user's killed drivers and kills the processes that their tasks
// left. A driver with a temporary state directory has no successor that would find them with removeStaleRoots.
func removeAbandoned(tempDir string) error {
	tempDir = cmp.Or(tempDir, os.TempDir())
	dir, err := os.Open(tempDir)
	if err != nil {
		return nil // createRoots falls back to the state directory
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(0) // a shared directory may be unlistable
	var errs []error
	for _, name := range names {
		if path := filepath.Join(tempDir, name); filelock.MaySweep(path, tmpPrefix) {
			errs = append(errs, removeIfAbandoned(path))
		}
	}
	return errors.Join(errs...)
}

func removeIfAbandoned(tmp string) error {
	// With another mode, its driver has not locked it yet.
	var stat unix.Stat_t
	if unix.Lstat(tmp, &stat) != nil || int(stat.Uid) != os.Geteuid() || stat.Mode&0o777 != rootMode {
		return nil
	}
	lock, err := os.OpenFile(tmp, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil // just removed
	}
	defer lock.Close()
	if !filelock.Try(lock, filelock.Exclusive) || filelock.Check(filepath.Dir(tmp), "") != nil { // without locks, it may be in use
		return nil
	}
	work, _ := os.Readlink(filepath.Join(tmp, workLink)) // 0.2.0 has no link
	r := &scratchRoots{work: work, tmp: tmp}
	r.killProcesses()
	// A successor with the same state directory deletes work, and uses the cgroups now.
	if hasSuccessor := notExist(work) && !notExist(filepath.Dir(work)); work != "" && !hasSuccessor {
		err = removeCgroups(r.cgroupOwner())
	}
	return errors.Join(err, rmtree.Tree(tmp))
}

// cgroupOwner returns the name of the cgroups of the driver that created the roots.
func (r *scratchRoots) cgroupOwner() string {
	owner, err := os.Readlink(filepath.Join(r.tmp, ownerLink))
	if err != nil { // 0.9.0 has no link
		return cgroup.PathOwner("exec", filepath.Dir(r.work))
	}
	return filepath.Base(owner)
}

// removeCgroups kills and removes the cgroups of a driver that has ended.
func removeCgroups(owner string) error {
	tree, err := cgroup.Find()
	if err != nil {
		return nil // this user has no cgroups
	}
	area, err := tree.Area(owner)
	if err != nil {
		return err
	}
	_, err = area.KillAll()
	return errors.Join(err, area.Remove())
}

func notExist(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
