// Package outdir manages the directory of `agent run -o`. Each partition writes to a hidden staging directory within it, and its files
// are renamed into place when it commits. So the directory never has a half-written file, whenever the process dies.
//
// A commit replaces files of the same name and deletes nothing. It fails if it would replace an item, or a file of another partition.
package outdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// StagingPrefix begins the name of each run's staging directory.
	StagingPrefix = deliver.TempPrefix
	// lockName is the file in a staging directory that its run keeps locked.
	lockName = "lock"
	// maxCreateAttempts limits how often a new staging directory may be lost to the cleanup of runs that start concurrently.
	maxCreateAttempts = 10
	// maxSpares limits the emptied staging directories that wait for the next partitions. Renaming one costs a fraction of
	// removing it and creating another. Partitions commit in batches of about that many.
	maxSpares = 256
)

// Dir is an output directory. Prepare and Discard may be called concurrently for different partitions; other methods may not.
type Dir struct {
	// OnClose, if set, is called when Close has removed the staging directory.
	OnClose func()
	// KeepReplaced has commits keep the files that they replace, even if their tasks have consumed no item.
	KeepReplaced bool
	// Items returns the files of a partition. It is nil if the items are no files, or come in batches.
	Items func(partition int) []string
	// LinkAll has OpenForTasks link to the entries of all parents, and not only of those below the working directory. It is not the
	// default, because zip -r or scp -r of the directory would follow the links into the user's home.
	LinkAll bool
	// ForBucket means that the directory only stands for a bucket: files leave it by [Dir.Seal], and runs remove it when it is empty.
	ForBucket   bool
	Guard       Guard
	path        string // as the user typed it
	staging     string
	tasks       string // has the staging directories of partitions
	absStaging  string // Prepare runs on the threads that start tasks, which have their own working directories
	lock        *filelock.Claim
	spares      chan int      // committed partitions whose staging directories are as new
	dirMode     atomic.Uint32 // of a new staging directory
	rescuer     rescuer
	inspections sync.Map // of *inspection, by partition
	clearing    errgroup.Group
	owners

	files *deliver.Dir
}

// New returns the output directory at a path. It changes nothing on disk.
func New(path string) *Dir {
	d := &Dir{path: path, owners: newOwners(path), spares: make(chan int, maxSpares), files: deliver.New(deliver.Host, path)}
	d.clearing.SetLimit(netfs.Concurrency)
	return d
}

// Open creates the directory and this run's staging directory. It removes those of runs that have died.
func (d *Dir) Open() error {
	if err := os.MkdirAll(d.path, 0o777); err != nil {
		return err
	}
	d.rescuer.restored, _ = Recover(d.path)
	for range maxCreateAttempts {
		created, err := os.MkdirTemp(d.path, StagingPrefix)
		if d.ForBucket && errors.Is(err, fs.ErrNotExist) && os.MkdirAll(d.path, 0o777) == nil { // another run has just removed it
			continue
		}
		if err != nil {
			return err
		}
		d.staging = join(d.path, filepath.Base(created))
		d.absStaging = userfile.RealPath(d.staging)
		if d.absStaging == "" {
			continue
		}
		d.rescuer.staging, d.rescuer.mirror = d.absStaging, newMirror(d.absStaging)
		err = d.claim()
		if _, isHeld := errors.AsType[*filelock.HeldError](err); !isHeld && !errors.Is(err, fs.ErrNotExist) {
			if !d.ForBucket { // each task has a directory of its own
				d.learnFolding(d.staging)
			}
			return err
		}
	}
	return fmt.Errorf("create a directory in %s: other runs keep removing it", d.path)
}

// CheckInPlace returns an error if the directory was moved or removed since Open. What was committed before is then no longer in it.
func (d *Dir) CheckInPlace() error {
	if _, err := os.Lstat(join(d.staging, lockName)); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%q was moved or removed during the run", d.path)
	}
	return nil
}

// Share gives the staging directory the permissions of the directory, for tasks that run as another user of its group.
func (d *Dir) Share() error {
	info, err := os.Stat(d.path)
	if err != nil {
		return err
	}
	dirs := []string{d.staging}
	if d.tasks != "" { // only OpenForTasks creates the mirror
		dirs = append(dirs, d.rescuer.levels()...)
	}
	for _, dir := range dirs {
		err = errors.Join(err, os.Chmod(dir, info.Mode()))
	}
	return err
}

// Close removes the staging directory, with everything that was not committed and has none of the user's files. What tasks
// have written above the directory moves into place.
func (d *Dir) Close() error {
	if d.lock == nil {
		return nil
	}
	defer d.Release()
	committed := d.removeSpares()
	err := d.rescuer.discardAll(d.lock.File, !d.ForBucket, committed)
	if d.ForBucket {
		_ = os.Remove(d.unsentDir()) // unless it has files
	}
	if err == nil && d.OnClose != nil {
		d.OnClose()
	}
	return err
}

// removeSpares returns the names of those that stay, because a process that outlived its task has written there.
func (d *Dir) removeSpares() map[string]bool {
	_ = d.clearing.Wait() // it has no errors
	var mu sync.Mutex
	left := map[string]bool{}
	for len(d.spares) > 0 {
		spare := d.AbsStaging(<-d.spares)
		d.clearing.Go(func() error {
			if os.Remove(spare) != nil {
				mu.Lock()
				defer mu.Unlock()
				left[filepath.Base(spare)] = true
			}
			return nil
		})
	}
	_ = d.clearing.Wait()
	return left
}

// Path returns the final path of a name that is relative to the directory.
func (d *Dir) Path(name string) string { return join(d.path, name) }

// Staging returns the directory that stands for the output directory while a partition runs. It is valid after OpenForTasks.
func (d *Dir) Staging(partition int) string { return join(d.tasks, stagingName(partition)) }

// AbsStaging is Staging as an absolute path without links.
func (d *Dir) AbsStaging(partition int) string { return join(d.rescuer.tasks, stagingName(partition)) }

// AttemptPrefix begins the absolute path of a directory for one attempt. PARTITION-ATTEMPT and TaskSuffix must follow.
func (d *Dir) AttemptPrefix() string { return join(d.rescuer.tasks, "attempt-") }

func stagingName(partition int) string { return strconv.Itoa(partition) + TaskSuffix }

// UseAbsolutePaths makes Staging return paths that work in any working directory. It is valid after Open.
func (d *Dir) UseAbsolutePaths() { d.tasks = d.rescuer.tasks }

// Hidden returns the absolute path of a name that Close removes. It is valid after Open. After OpenForTasks, OwnNames must match it.
func (d *Dir) Hidden(name string) string { return join(d.absStaging, name) }

// Prepare gives an attempt at a partition an empty staging directory with these directories below it.
func (d *Dir) Prepare(partition int, dirs ...string) error {
	root := d.AbsStaging(partition)
	err := d.create(root)
	if errors.Is(err, fs.ErrExist) { // an earlier attempt failed
		if err = d.rescuer.discard(partition); err == nil {
			err = os.Mkdir(root, 0o777)
		}
	}
	if err == nil {
		err = d.rescuer.checkRetry(partition)
	}
	for _, dir := range dirs {
		if err == nil && dir != "." {
			err = os.MkdirAll(join(root, dir), 0o777)
		}
	}
	return err
}

// create creates a staging directory, from a spare one if possible.
func (d *Dir) create(root string) error {
	select {
	case spare := <-d.spares:
		if os.Rename(d.AbsStaging(spare), root) == nil { // fails if root exists; Close then removes the spare
			return nil
		}
	default:
	}
	err := os.Mkdir(root, 0o777)
	if err == nil && d.dirMode.Load() == 0 {
		if info, err := os.Lstat(root); err == nil {
			d.dirMode.Store(uint32(info.Mode()))
		}
	}
	return err
}

// recycle keeps the empty staging directory of a partition for another one, and reports whether it did.
func (d *Dir) recycle(partition int) bool {
	if info, err := os.Lstat(d.Staging(partition)); err != nil || uint32(info.Mode()) != d.dirMode.Load() {
		return false
	}
	select {
	case d.spares <- partition:
		return true
	default:
		return false
	}
}

// Discard removes what a failed partition has written. Close reports what it cannot remove.
func (d *Dir) Discard(partition int) { _ = d.rescuer.discard(partition) }

// WriteFile writes a file of the run itself, such as the table of results. It appears only once it is complete. Its Staged is set here.
func (d *Dir) WriteFile(c deliver.Change, content []byte) error {
	c.Staged = join(d.staging, c.Name)
	if err := os.WriteFile(c.Staged, content, 0o666); err != nil {
		return err
	}
	if err := deliver.KeepPrivate(deliver.Host, d.Path(c.Name), c.Staged); err != nil {
		return err
	}
	return d.files.Apply(c)
}

func (d *Dir) writeHidden(name string, write func(*os.File) error) error {
	f, err := os.Create(join(d.staging, name))
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// KeepVersion keeps a content that a file of the run has had.
func (d *Dir) KeepVersion(name string, why deliver.Reason, content []byte) error {
	path, err := d.files.Reserve(name, why)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(path, content, 0o666), deliver.KeepPrivate(deliver.Host, d.Path(name), path))
}

// join joins paths without cleaning them: link/.. is not the directory that contains the link.
func join(dir, name string) string {
	if name == "" || name == "." {
		return dir
	}
	return strings.TrimSuffix(dir, "/") + "/" + name
}

// listDirs returns the sorted directories within a parent whose names have a prefix.
func listDirs(parent, prefix string) (paths []string) {
	f, err := os.Open(parent)
	if err != nil {
		return nil
	}
	defer f.Close()
	entries, _ := f.ReadDir(-1) // the next run finds the others
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), prefix) {
			paths = append(paths, strings.TrimPrefix(join(parent, e.Name()), "./"))
		}
	}
	slices.Sort(paths)
	return paths
}
