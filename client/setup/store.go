// Package setup keeps the environments that the setup blocks of tasks build on a node.
//
// All state is on disk, so that several agents can share a directory. For each key there is:
//
//	KEY.lock        flocked: shared while the environment is in use, exclusive to build or remove it; its time is the last use
//	KEY/env-N/env/  the environment; its setup may write to env-N, because installers remove the directory and create it again
//	KEY/built       names env-N/env; written last, after a sync
//
// Each build has a new N, so an installer that outlived a killed agent cannot write into the next build.
//
// The locks of a shared home directory may hold only within each node, or not at all. So a build changes nothing but its own directories
// until it renames its marker into place, and a shared store removes nothing that was created or used recently.
package setup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	lockSuffix = ".lock"
	markerName = "built"
	// environmentName is the name of an environment in its parent.
	environmentName = "env"
	// lockPoll is the interval of attempts to lock. A blocking flock could not be cancelled.
	lockPoll = 50 * time.Millisecond
	// sharedGrace is how long another node may be building or using what it has touched. Few sites let a job run longer.
	sharedGrace = 7 * 24 * time.Hour
)

// Store is a directory of environments. Its methods may be called concurrently.
type Store struct {
	Dir      string // absolute; created at the first use
	Platform string // what the programs of an environment depend on
	MaxBytes int64  // above it, unused environments are removed after each build
	Shared   bool   // other nodes may use Dir
	Logger   *slog.Logger
}

// marker is the content of the file that marks an environment as built.
type marker struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
}

// BuildFunc fills dir, or replaces it: its parent has nothing else. scratch is an empty directory that is removed afterwards.
type BuildFunc func(ctx context.Context, dir, scratch string) error

// Acquire returns the environment of a namespace's setup, and calls build if there is none. The caller must release it.
func (s *Store) Acquire(ctx context.Context, namespace, digest string, build BuildFunc) (*Environment, error) {
	if err := os.MkdirAll(s.Dir, 0o711); err != nil {
		return nil, sheaf.Internal.New("cannot create the directory of environments").WithCause(err).
			WithHint("for a local run, set XDG_CACHE_HOME to a directory that you can write to")
	}
	// An environment contains its own path, so one in a moved directory must not match.
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", s.Dir, s.Platform, namespace, digest))
	home := filepath.Join(s.Dir, fmt.Sprintf("%x", sum[:12]))
	for {
		if env, err := s.tryAcquire(ctx, home, build); env != nil || err != nil {
			return env, err
		}
		if err := wait.Sleep(ctx, lockPoll); err != nil {
			return nil, err
		}
	}
}

// tryAcquire returns nil if someone else is building or removing the environment.
func (s *Store) tryAcquire(ctx context.Context, home string, build BuildFunc) (env *Environment, err error) {
	lock, err := os.OpenFile(home+lockSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the environment: %w", err)
	}
	defer func() {
		if env == nil {
			_ = lock.Close() // nothing was written
		}
	}()
	if !tryLock(lock, filelock.Shared) {
		return nil, nil
	}
	if m, ok := readBuilt(home); ok {
		return newEnvironment(filepath.Join(home, m.Name), lock)
	}
	if !tryLock(lock, filelock.Exclusive) {
		return nil, nil
	}
	m, ok := readBuilt(home) // changing a lock is not atomic
	if !ok {
		if m, err = s.create(ctx, home, build); err != nil {
			return nil, err
		}
	}
	if !tryLock(lock, filelock.Shared) {
		return nil, nil
	}
	if _, err := s.evict(func(total, _ int64) bool { return total > s.MaxBytes }); err != nil {
		s.Logger.Warn("cannot remove unused environments", "error", err)
	}
	return newEnvironment(filepath.Join(home, m.Name), lock)
}

// tryLock locks a file, unless someone else has locked or removed it.
func tryLock(f *os.File, mode filelock.Mode) bool {
	return filelock.Try(f, mode) && filelock.IsLinked(f)
}

func readMarker(home string) (m marker, ok bool) {
	data, err := os.ReadFile(filepath.Join(home, markerName))
	return m, err == nil && json.Unmarshal(data, &m) == nil && filepath.IsLocal(m.Name)
}

// readBuilt returns the marker of an environment that can be used.
func readBuilt(home string) (marker, bool) {
	m, ok := readMarker(home)
	return m, ok && isIntact(filepath.Join(home, m.Name))
}

// isIntact reports whether an environment still exists, and so does the interpreter outside of it that a virtualenv links to.
func isIntact(dir string) bool {
	path := filepath.Join(dir, "bin", "python")
	if _, err := os.Lstat(path); err != nil {
		path = dir
	}
	_, err := os.Stat(path)
	return err == nil
}

// create builds an environment and publishes it, unless another node has been faster. The caller holds the exclusive lock.
func (s *Store) create(ctx context.Context, home string, build BuildFunc) (marker, error) {
	s.removeRemains(home)
	touch(home + lockSuffix)
	if err := os.MkdirAll(home, 0o711); err != nil {
		return marker{}, err
	}
	parent, err := os.MkdirTemp(home, "env-")
	if err != nil {
		return marker{}, err
	}
	m, err := fill(ctx, parent, build)
	if err != nil {
		return marker{}, errors.Join(err, s.abandon(parent))
	}
	if other, ok := readBuilt(home); ok {
		return other, rmtree.Tree(parent)
	}
	data, err := json.Marshal(m)
	if err == nil {
		err = durable.WriteFile(filepath.Join(home, markerName), data)
	}
	if err != nil {
		return marker{}, errors.Join(err, s.abandon(parent))
	}
	return m, nil
}

// inGrace reports whether another node may still need what was touched at a time.
func (s *Store) inGrace(touched time.Time) bool { return s.Shared && time.Since(touched) < sharedGrace }

// removeRemains removes what earlier builds have left. An orphan may still write there; eviction removes the rest.
func (s *Store) removeRemains(home string) {
	entries, _ := os.ReadDir(home) // it is missing at the first build
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && !s.inGrace(info.ModTime()) {
			_ = rmtree.Tree(filepath.Join(home, e.Name()))
		}
	}
}

// abandon removes a failed build. The caller holds the exclusive lock.
func (s *Store) abandon(parent string) error {
	if s.Shared {
		return rmtree.Tree(parent)
	}
	return remove(filepath.Dir(parent))
}

// fill builds an environment in its parent, and seals it.
func fill(ctx context.Context, parent string, build BuildFunc) (m marker, err error) {
	dir := filepath.Join(parent, environmentName)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return m, err
	}
	scratch, err := os.MkdirTemp(filepath.Dir(parent), "tmp-")
	if err != nil {
		return m, err
	}
	if err := errors.Join(build(ctx, dir, scratch), rmtree.Tree(scratch)); err != nil {
		return m, err
	}
	if err := reclaim(parent); err != nil {
		return m, err
	}
	if _, err := readVariables(dir); err != nil {
		return m, err
	}
	m.Name = filepath.Join(filepath.Base(parent), environmentName)
	if m.Bytes, err = seal(dir); err != nil {
		return m, fmt.Errorf("make the environment read-only: %w", err)
	}
	return m, nil
}

// reclaim takes the parent of an environment back from its setup, and leaves only the environment in it. That must be a directory: the
// agent would follow a link, and give its target to tasks.
func reclaim(parent string) error {
	if err := errors.Join(os.Lchown(parent, os.Geteuid(), -1), os.Chmod(parent, 0o711)); err != nil {
		return err
	}
	if info, err := os.Lstat(filepath.Join(parent, environmentName)); err != nil || !info.IsDir() {
		return fmt.Errorf("$%s is no longer a directory; a setup that removes it must create it again, and not as a link",
			sheaf.SetupDirVariable)
	}
	entries, err := os.ReadDir(parent)
	for _, e := range entries {
		if e.Name() != environmentName {
			err = errors.Join(err, rmtree.Tree(filepath.Join(parent, e.Name())))
		}
	}
	return err
}

// seal makes a tree read-only and durable, and returns its size.
func seal(dir string) (bytes int64, err error) {
	err = beneath.Walk(dir, func(e beneath.Entry, kind fs.FileMode) error {
		if kind == fs.ModeSymlink {
			return nil
		}
		st, err := e.Lstat()
		if err != nil {
			return err
		}
		bytes += st.Size
		if !kind.IsDir() && st.Nlink > 1 { // it may also be a file of the user
			return nil
		}
		if e.Path == dir { // tasks may change their user
			return e.Chmod(0o555)
		}
		return e.Chmod(st.Mode & 0o7555)
	})
	if err != nil {
		return 0, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return 0, err
	}
	return bytes, errors.Join(unix.Syncfs(int(f.Fd())), f.Close()) // one call instead of one for each of many thousand files
}

// removeMarker durably marks an environment as not built.
func removeMarker(home string) error {
	err := os.Remove(filepath.Join(home, markerName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(home)
}

// remove deletes an environment and its lock, which the caller holds exclusively.
func remove(home string) error {
	if err := removeMarker(home); err != nil {
		return err
	}
	if err := rmtree.Tree(home); err != nil {
		return err
	}
	return os.Remove(home + lockSuffix)
}
