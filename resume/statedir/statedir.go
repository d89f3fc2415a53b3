// Package statedir manages the directories in which local runs keep their state, below $XDG_STATE_HOME/sheaf. There is one per
// working directory and command. It is private to the user, locked while in use, and removed by the rules of prune.
package statedir

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// runsDir has a directory per command, and beside it a lock file whose modification time is the last use.
	runsDir         = "runs"
	lockSuffix      = ".lock"
	temporaryPrefix = "tmp-"
	// fallbackPrefix begins the name of the root in the temporary directory.
	fallbackPrefix = "sheaf-state-"
	// lockTimeout covers a process that is exiting, or that prunes.
	lockTimeout = 250 * time.Millisecond
	lockPoll    = 10 * time.Millisecond
	// briefFile marks a directory whose present or last holder needs it only briefly, and briefTimeout is how long others wait for that.
	briefFile    = "brief"
	briefTimeout = time.Minute
)

// ErrLocked is the cause of the error about a directory that another process is using.
var ErrLocked = errors.New("its state is locked")

// Dir is the locked state directory of one command.
type Dir struct {
	Path     string
	opened   time.Time
	lock     *filelock.Claim
	warn     func(...string) // nil unless it was described to a user
	removals sync.WaitGroup  // of a temporary directory that had the last run before this one
}

// Open creates and locks the directory of a command in the working directory. The strings of key identify the command; only their
// hash is stored. If the user's state directory is not writable, a private one in the temporary directory is used.
func Open(key ...string) (*Dir, error) {
	name, err := hashKey(key)
	if err != nil {
		return nil, err
	}
	return create(name)
}

// hashKey returns a hash of some strings and the origin of the working directory.
func hashKey(key []string) (string, error) {
	origin, err := Locate()
	return Hash(origin.Path, key), err
}

// Hash returns the name of the state with a key in a directory.
func Hash(dir string, key []string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", dir, key))
	return hex.EncodeToString(sum[:12])
}

// OpenPipeline is Open for the jobs of a file.
func OpenPipeline(jobspec string, key ...string) (*Dir, error) {
	file, err := hostpath.Abs(jobspec)
	if err != nil {
		return nil, err
	}
	origin, err := Locate()
	if err != nil {
		return nil, err
	}
	return create(Hash(origin.Path, append([]string{"pipeline", origin.Translate(file)}, key...)))
}

// MarkBrief makes other commands wait for the directory, because this one only looks at it.
func (d *Dir) MarkBrief() {
	_ = os.WriteFile(filepath.Join(d.Path, briefFile), nil, 0o600) // they would find it locked instead
}

// OpenShared is like Open, for state that belongs to no working directory. name is a valid file name.
func OpenShared(name string) (*Dir, error) { return create(name) }

// OpenTemporary returns an empty directory that is kept only as long as it has the last run.
func OpenTemporary() (*Dir, error) {
	return create(fmt.Sprintf("%s%d-%d", temporaryPrefix, os.Getpid(), time.Now().UnixNano()))
}

func isTemporary(name string) bool { return strings.HasPrefix(name, temporaryPrefix) }

// isObsolete reports whether a directory is temporary, and not that of the last run.
func isObsolete(path string) bool {
	if !isTemporary(filepath.Base(path)) {
		return false
	}
	last := readLast(filepath.Dir(path))
	return last == nil || last.Dir != filepath.Base(path)
}

func create(name string) (*Dir, error) {
	var first error
	for _, root := range Roots() {
		err := createRoot(root)
		if err == nil {
			var d *Dir
			path, timeout := filepath.Join(root, runsDir, name), lockTimeout
			if _, err := os.Lstat(filepath.Join(path, briefFile)); err == nil {
				timeout = briefTimeout
			}
			d, err = open(path, timeout)
			if err == nil || errors.Is(err, ErrLocked) {
				return d, err
			}
		}
		if first == nil {
			first = err
		}
	}
	return nil, cannotCreate(first)
}

// Roots returns the directories that may hold state, the preferred one first.
func Roots() []string {
	var dirs []string
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) { // the XDG specification ignores relative paths
		dirs = append(dirs, filepath.Join(dir, "sheaf"))
	} else if home, err := os.UserHomeDir(); err == nil && filepath.IsAbs(home) {
		dirs = append(dirs, filepath.Join(home, ".local", "state", "sheaf"))
	}
	if tmp, err := filepath.Abs(os.TempDir()); err == nil {
		dirs = append(dirs, filepath.Join(tmp, fallbackPrefix+strconv.Itoa(os.Geteuid())))
	}
	return dirs
}

// OwnRoots returns those of Roots that exist and belong to the user.
func OwnRoots() []string {
	return slices.DeleteFunc(Roots(), func(root string) bool { return checkOwner(root) != nil })
}

// Subdir creates a directory in the first root that is usable. It is not locked, and its user prunes it.
func Subdir(name string) (path string, err error) {
	for _, root := range Roots() {
		if err = createRoot(root); err == nil {
			path = filepath.Join(root, name)
			return path, os.MkdirAll(path, 0o700)
		}
	}
	return "", cannotCreate(err)
}

func cannotCreate(cause error) error {
	return sheaf.Invalid.New("cannot create the state directory").WithCause(cause).
		WithHint("set XDG_STATE_HOME to a directory that you can write to")
}

func createRoot(root string) error {
	if err := os.MkdirAll(root, 0o700); err != nil {
		return err
	}
	if err := checkOwner(root); err != nil {
		return err
	}
	runs := filepath.Join(root, runsDir)
	if err := os.MkdirAll(runs, 0o700); err != nil {
		return err
	}
	if !userfile.IsWritable(runs) {
		return &fs.PathError{Op: "write", Path: runs, Err: fs.ErrPermission}
	}
	return nil
}

// open locks and creates a directory, and records its use.
func open(path string, timeout time.Duration) (*Dir, error) {
	lock, err := acquire(path+lockSuffix, timeout)
	if err != nil {
		return nil, err
	}
	err = lock.Sign()
	if err == nil {
		err = os.MkdirAll(path, 0o700)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	_ = os.Remove(filepath.Join(path, briefFile)) // it rarely exists
	return &Dir{opened: time.Now(), Path: path, lock: lock}, nil
}

// Lock locks a file that other users may lock too, until it is closed. Its holder may remove it.
func Lock(path string) (*filelock.Claim, error) {
	claim, err := acquireWith(path, lockTimeout, func() (*os.File, error) {
		if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
			return nil, fmt.Errorf("%s is no regular file", path)
		}
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o666)
		if errors.Is(err, fs.ErrPermission) { // it is another user's
			if f, readErr := os.Open(path); readErr == nil {
				return f, nil
			}
		}
		return f, err
	})
	if err == nil {
		_ = claim.Sign() // it may be another user's file
	}
	return claim, err
}

// acquire opens and locks a file.
func acquire(path string, timeout time.Duration) (*filelock.Claim, error) {
	return acquireWith(path, timeout, func() (*os.File, error) { return os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600) })
}

func acquireWith(path string, timeout time.Duration, open func() (*os.File, error)) (*filelock.Claim, error) {
	for deadline := time.Now().Add(timeout); ; time.Sleep(lockPoll) {
		f, err := open()
		if err != nil {
			return nil, err
		}
		claim, err := filelock.Take(f)
		if err == nil {
			return claim, nil
		}
		if !time.Now().Before(deadline) {
			hint := "wait for it to end, or stop it"
			if held, ok := errors.AsType[*filelock.HeldError](err); ok && held.IsUnsure {
				hint += fmt.Sprintf("; if it was killed, remove %q", path)
			}
			return nil, sheaf.Conflict.Errorf("this command is already running in this directory (%v)", err).
				WithCause(ErrLocked).WithHint(hint)
		}
	}
}

// Close unlocks the directory, and now and then removes the directories of other commands that exceed the limits.
func (d *Dir) Close() {
	now := time.Now()
	_ = os.Chtimes(d.lock.Name(), now, now) // otherwise its age counts from the start of the run
	d.removals.Wait()
	d.prune(now, defaultLimits)
	d.remindOfSize(now)
	_ = d.lock.Close() // otherwise it ends as after a kill
	if isObsolete(d.Path) {
		_ = remove(d.Path) // otherwise it is pruned
	}
}
