package publish

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/sparse"
	"github.com/sheaf-run/agent/sheaf"
)

// dirDestination is a local directory. All access goes through its os.Root, so no link below it can lead a write out of the
// allowed directories.
type dirDestination struct {
	root   *os.Root
	packed bool // write results as CAR files

	mu   sync.Mutex
	dirs map[string]bool // directories with new entries to sync
}

func (c Config) openDir(p string, packed bool) (Destination, error) {
	var excepted error
	for _, allowed := range c.Dirs {
		if !sheaf.PathWithin(p, path.Clean(allowed)) {
			continue
		}
		if c.CheckPath != nil {
			if excepted = c.CheckPath(allowed, resolveExisting(p)); excepted != nil {
				continue
			}
		}
		top, err := os.OpenRoot(allowed)
		if err != nil {
			return nil, fileError("open "+allowed, err)
		}
		defer func() { _ = top.Close() }()
		rel := strings.TrimPrefix(strings.TrimPrefix(p, path.Clean(allowed)), "/")
		if rel == "" {
			rel = "."
		}
		if err := mkdirDurably(top, rel); err != nil {
			return nil, fileError("create "+p, err)
		}
		root, err := top.OpenRoot(rel)
		if err != nil {
			return nil, fileError("open "+p, err)
		}
		return &dirDestination{root: root, packed: packed, dirs: map[string]bool{".": true}}, nil
	}
	if excepted != nil {
		return nil, excepted
	}
	return nil, sheaf.Denied.Errorf("the configuration of this client does not allow writing to %s", p).WithField("publish.to").
		WithHintf("add file_root %q { writable = true } to its client block", p)
}

// resolveExisting resolves the links in the part of an absolute path that exists.
func resolveExisting(p string) string {
	if resolved, err := filepath.EvalSymlinks(p); err == nil || p == "/" {
		return resolved
	}
	return path.Join(resolveExisting(path.Dir(p)), path.Base(p))
}

// mkdirDurably creates a directory with its parents below top, and syncs their names.
func mkdirDurably(top *os.Root, dir string) error {
	if _, err := top.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := top.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for dir != "." {
		dir = path.Dir(dir)
		f, err := top.Open(dir)
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// MaxName returns the system's limit for paths.
func (*dirDestination) MaxName() int { return unix.PathMax - 1 }

// Put writes a file in place, since nobody reads files that are in no manifest.
func (d *dirDestination) Put(ctx context.Context, o Object, open func() (io.ReadCloser, error)) error {
	if err := d.makeDirs(path.Dir(o.Name)); err != nil {
		return err
	}
	if o.Link != "" {
		err := d.root.Symlink(o.Link, o.Name)
		if errors.Is(err, fs.ErrExist) {
			if err = d.root.Remove(o.Name); err == nil {
				err = d.root.Symlink(o.Link, o.Name)
			}
		}
		return fileError("link "+o.Name, err)
	}
	body, err := open()
	if err != nil {
		return err
	}
	defer body.Close()
	f, err := d.root.OpenFile(o.Name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return fileError("write "+o.Name, err)
	}
	defer f.Close()
	w := &sparse.Writer{File: f}
	if _, err = io.Copy(w, &contextReader{ctx, body}); err == nil {
		err = w.Flush()
	}
	if err != nil {
		return fileError("write "+o.Name, err)
	}
	if err := f.Chmod(o.Mode & fs.ModePerm); err != nil {
		return fileError("write "+o.Name, err)
	}
	if !o.Modified.IsZero() {
		_ = d.root.Chtimes(o.Name, time.Time{}, o.Modified) // best effort: some file systems do not store times
	}
	if err := f.Sync(); err != nil {
		return fileError("sync "+o.Name, err)
	}
	return nil
}

// makeDirs creates a directory and its parents, and records them for Sync.
func (d *dirDestination) makeDirs(dir string) error {
	d.mu.Lock()
	known := d.dirs[dir]
	d.mu.Unlock()
	if known {
		return nil
	}
	if err := d.root.MkdirAll(dir, 0o755); err != nil {
		return fileError("create "+dir, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; !d.dirs[dir]; dir = path.Dir(dir) {
		d.dirs[dir] = true
	}
	return nil
}

// Sync syncs the directories. Put has already synced the files.
func (d *dirDestination) Sync(ctx context.Context) error {
	d.mu.Lock()
	dirs := d.dirs
	d.dirs = map[string]bool{}
	d.mu.Unlock()
	for dir := range dirs {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := d.syncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

func (d *dirDestination) syncDir(dir string) error {
	f, err := d.root.Open(dir)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	return fileError("sync "+dir, err)
}

// Get reads a file. Its version is its digest.
func (d *dirDestination) Get(_ context.Context, name string) ([]byte, string, error) {
	f, err := d.root.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, "", fileError("read "+name, err)
	}
	defer f.Close()
	data, err := readSmall(f)
	if err != nil {
		return nil, "", fileError("read "+name, err)
	}
	sum := sha256.Sum256(data)
	return data, hex.EncodeToString(sum[:]), nil
}

// Clear deletes files and the directories that become empty.
func (d *dirDestination) Clear(ctx context.Context, dir string, keep func(string, bool) bool) error {
	_, err := d.clear(ctx, dir, keep)
	return err
}

// clear reports whether it deleted dir itself.
func (d *dirDestination) clear(ctx context.Context, dir string, keep func(string, bool) bool) (deleted bool, err error) {
	f, err := d.root.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fileError("list "+dir, err)
	}
	entries, err := f.ReadDir(-1)
	f.Close()
	if err != nil {
		return false, fileError("list "+dir, err)
	}
	remaining := 0
	for _, e := range entries {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		name := path.Join(dir, e.Name())
		switch {
		case e.IsDir():
			deleted, err := d.clear(ctx, name, keep)
			if err != nil {
				return false, err
			}
			if !deleted {
				remaining++
			}
		case keep(name, true):
			remaining++
		default:
			if err := d.root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return false, fileError("delete "+name, err)
			}
		}
	}
	if remaining > 0 || keep(dir, true) {
		return false, nil
	}
	d.mu.Lock()
	delete(d.dirs, dir)
	d.mu.Unlock()
	err = d.root.Remove(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return true, fileError("delete "+dir, err)
}

// Close closes the root.
func (d *dirDestination) Close() error { return d.root.Close() }

// fileError adds a class to a file system error.
func fileError(step string, err error) error {
	if err == nil {
		return nil
	}
	var sheafErr *sheaf.Error
	if errors.As(err, &sheafErr) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s: %w", step, err)
	}
	e := sheaf.Unavailable.New(step).WithCause(err).WithField("publish.to")
	switch {
	case errors.Is(err, fs.ErrNotExist):
		e.Class = sheaf.NotFound
	case errors.Is(err, fs.ErrPermission):
		e.Class, e.Hint = sheaf.Denied, "let the agent's user write there"
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		e.Hint = "free space there"
	}
	return e
}

// readSmall reads a small file or object and fails if it is too large.
func readSmall(r io.Reader) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxSmall+1))
	if err == nil && len(data) > maxSmall {
		err = sheaf.Invalid.New("it is not a manifest of Sheaf").WithLimitf("%d bytes", maxSmall)
	}
	return data, err
}

// contextReader is a reader that fails when its context is done.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c *contextReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}
