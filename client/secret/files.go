package secret

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// Files manages the files of secrets, in memory: a directory for each run, with a subdirectory for each
// directory that its task sees. On the host only the agent's user can enter it.
type Files struct {
	dir string
	mu  sync.Mutex // keeps the end of one run from removing dir while another run writes into it

	// IsTemporary says that no later client will remove the files, so they must go with this process, however that ends.
	IsTemporary bool
	janitors    map[sheaf.RunID]func() // each ends the janitor of a run
}

// errOnDisk means that a directory is not on a memory file system.
var errOnDisk = errors.New("it is not in memory")

// NewFiles picks the directory for a client. owner distinguishes the clients of one machine and stays the
// same over restarts. The directory is created when a run first needs it.
func NewFiles(owner string) *Files {
	sum := sha256.Sum256([]byte(owner))
	name := "sheaf-secrets-" + hex.EncodeToString(sum[:8])
	for _, p := range []string{"/run", os.Getenv("XDG_RUNTIME_DIR"), "/dev/shm"} {
		if p != "" && inMemory(p) == nil && unix.Access(p, unix.W_OK) == nil {
			return &Files{dir: filepath.Join(p, name)}
		}
	}
	return &Files{}
}

// Dir returns the directory, or "" if the node has no memory file system.
func (f *Files) Dir() string { return f.dir }

// inMemory returns an error unless dir is on a memory file system.
func inMemory(dir string) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return err
	}
	if st.Type != unix.TMPFS_MAGIC && st.Type != unix.RAMFS_MAGIC {
		return errOnDisk
	}
	return nil
}

// Write writes the files of a run's secrets and returns their mounts. A second call replaces changed files,
// each one atomically.
func (f *Files) Write(run sheaf.RunID, task *sheaf.Task, set *Set) ([]*driverpb.Mount, error) {
	if !HasFiles(task) {
		return nil, nil
	}
	if f.dir == "" {
		return nil, sheaf.Unavailable.New("this node has no memory file system for the files of secrets").WithField("task.secrets").
			WithHint("mount a tmpfs at /run, or use the secrets as variables")
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.ensure(); err != nil {
		return nil, fmt.Errorf("create the directory of secrets: %w", err)
	}
	if f.IsTemporary {
		f.startJanitor(run)
	}
	var mounts []*driverpb.Mount
	for i, target := range directories(task) {
		dir := filepath.Join(f.dir, string(run), strconv.Itoa(i))
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("create a directory of secrets: %w", err)
		}
		for _, t := range task.Secrets {
			if t.File == "" || path.Dir(t.File) != target {
				continue
			}
			if err := writeFile(filepath.Join(dir, path.Base(t.File)), set.values[t.Name].Reveal()); err != nil {
				return nil, fmt.Errorf("write the file of secret %q: %w", t.Name, err)
			}
		}
		mounts = append(mounts, &driverpb.Mount{Source: dir, Target: target, ReadOnly: true, Secret: true})
	}
	return mounts, nil
}

// ensure creates the directory, and rejects one that belongs to somebody else.
func (f *Files) ensure() error {
	err := os.Mkdir(f.dir, 0o700)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := f.checkPrivate(); err != nil {
		return err
	}
	return inMemory(f.dir)
}

// checkPrivate returns an error unless the directory is this user's alone. Everybody may write to its parent, so somebody else may have
// created it first, or a link in its place.
func (f *Files) checkPrivate() error {
	var st unix.Stat_t
	if err := unix.Lstat(f.dir, &st); err != nil {
		return err
	}
	isDir := st.Mode&unix.S_IFMT == unix.S_IFDIR
	if !isDir || int(st.Uid) != os.Geteuid() || st.Mode&0o077 != 0 {
		return fmt.Errorf("%s is not a private directory of this user", f.dir)
	}
	return nil
}

// writeFile writes a file that only its user can read.
func writeFile(name string, value []byte) error {
	old, err := os.ReadFile(name)
	if err == nil && bytes.Equal(old, value) {
		return nil
	}
	// The directory of the run has only numbered directories, so no secret has this name.
	temp := filepath.Join(filepath.Dir(filepath.Dir(name)), "new")
	return durable.ReplaceWith(name, bytes.NewReader(value), durable.Options{Mode: 0o400, Temp: temp})
}

// Remove removes the files of a run that has ended here.
func (f *Files) Remove(run sheaf.RunID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.stopJanitor(run)
	if f.checkPrivate() != nil { // then Write has put nothing there
		return nil
	}
	err := os.RemoveAll(filepath.Join(f.dir, string(run)))
	_ = os.Remove(f.dir) // fails while another run has files
	return err
}

// Clean removes the files of earlier processes, except for the runs for which keep reports true.
func (f *Files) Clean(keep func(run sheaf.RunID) bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.checkPrivate() != nil { // then Write has put nothing there
		return nil
	}
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return fmt.Errorf("list the files of secrets: %w", err)
	}
	var errs []error
	for _, e := range entries {
		if !keep(sheaf.RunID(e.Name())) {
			errs = append(errs, os.RemoveAll(filepath.Join(f.dir, e.Name())))
		}
	}
	_ = os.Remove(f.dir) // fails while a run has files
	return errors.Join(errs...)
}
