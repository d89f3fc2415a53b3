package project

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/run/outdir"
)

// Returned is a file, link or empty directory that a task has created or changed.
type Returned struct {
	Path   string
	Staged string // the downloaded file; "" for links and directories
	SHA256 string // of the file
	Mode   fs.FileMode
	Link   string
}

func (r Returned) isDir() bool { return r.Staged == "" && r.Link == "" }

// ConflictError means that two partitions have returned different content for one path.
type ConflictError struct {
	Path  string
	Other int // the partition that returned it first
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("two tasks return different content for %q", e.Path)
}

// ChangedReason is the reason of a KeptError for a file that the user has changed.
const ChangedReason = "it has changed since the run was submitted"

// KeptError means that a returned file would destroy something that its task has not seen.
type KeptError struct{ Path, Reason string }

func (e *KeptError) Error() string { return fmt.Sprintf("%q was not replaced: %s", e.Path, e.Reason) }

// origin is the partition that has returned a path, and a hash of the content.
type origin struct {
	content   uint64
	partition int32
	isLink    bool
}

// Receiver moves returned files into place. Its methods must not be called concurrently.
type Receiver struct {
	tree     *Tree
	origins  map[xxh3.Uint128]origin // by the hash of the path
	toolDirs map[string]bool         // whether a directory stayed behind as a whole, because of its kind
	dropped  examples
}

// NewReceiver returns the receiver of the files that the tasks of a complete tree return.
func (t *Tree) NewReceiver() *Receiver {
	r := &Receiver{tree: t, origins: map[xxh3.Uint128]origin{}, toolDirs: map[string]bool{}}
	for p := range t.entries {
		for dir := path.Dir(p); !isAncestor(dir); dir = path.Dir(dir) {
			if _, known := r.toolDirs[dir]; known {
				break
			}
			r.toolDirs[dir] = false
		}
	}
	return r
}

// Check returns the files of a partition that Move has to move, or an error if any of them must not be. A file that did not travel may
// be replaced if its path contains one of stems, which are the names of the partition's items.
func (r *Receiver) Check(files []Returned, stems []string) (moves []Returned, err error) {
	links := map[string]bool{}
	for _, f := range files {
		if f.Link != "" {
			links[f.Path] = true
		}
	}
	for _, f := range files {
		keep, err := r.checkParents(f.Path, links)
		if keep && err == nil {
			keep, err = r.check(f, stems)
		}
		if err != nil {
			return nil, err
		}
		if keep {
			moves = append(moves, f)
		}
	}
	return moves, nil
}

// checkParents reports whether a path may be written, as far as its directories tell.
func (r *Receiver) checkParents(p string, links map[string]bool) (bool, error) {
	t := r.tree
	allowed := levelsUp(p) == 0
	for dir := path.Dir(p); ; dir = path.Dir(dir) {
		if allowed = allowed || t.outside[dir]; isAncestor(dir) {
			break
		}
		if links[dir] || r.origins[xxh3.HashString128(dir)].isLink {
			return false, fmt.Errorf("the task returned %q, which is below a link that a task returned", p)
		}
		if _, known := r.toolDirs[dir]; !known {
			_, sent := t.entries[dir]
			info, err := os.Stat(t.local(dir))
			r.toolDirs[dir] = !sent && err == nil && (isToolDir(t.local(dir)) || isSecret(t.local(dir), info))
		}
		if r.toolDirs[dir] {
			r.dropped.add(dir)
			return false, nil
		}
	}
	if !allowed {
		return false,
			&KeptError{p, "it is outside the working directory, and the command names nothing there; name the directory with -with"}
	}
	return true, nil
}

func (r *Receiver) check(f Returned, stems []string) (move bool, err error) {
	t := r.tree
	if earlier, ok := r.origins[xxh3.HashString128(f.Path)]; ok {
		if earlier.content != f.content() {
			return false, &ConflictError{Path: f.Path, Other: int(earlier.partition)}
		}
		return false, nil
	}
	info, err := os.Lstat(t.local(f.Path))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	target, err := os.Stat(t.local(f.Path))
	if isDir := err == nil && target.IsDir(); f.isDir() && isDir {
		return false, nil
	} else if f.isDir() || info.IsDir() || isDir && f.Link == "" {
		return false, &KeptError{f.Path, "only one of it and the task's is a directory"}
	}
	_, sent := t.entries[f.Path]
	reason := ""
	switch {
	case t.isStream(info):
		reason = "this command prints to it"
	case t.ChangedSinceStart(f.Path):
		reason = ChangedReason
	case !sent && !t.targets[f.Path] && !t.history.has(f.Path, info) &&
		!slices.ContainsFunc(stems, func(stem string) bool { return stem != "" && strings.Contains(f.Path, stem) }):
		reason = "it did not travel, so the task began it anew; send it with -with, or remove it"
	}
	if reason != "" && !f.equals(t.local(f.Path)) {
		return false, &KeptError{f.Path, reason}
	}
	return true, nil
}

// ChangedSinceStart reports whether a file exists, and was written on this machine since the tree was created.
func (t *Tree) ChangedSinceStart(name string) bool {
	p := t.path(name)
	info, err := os.Stat(t.local(p))
	if err != nil || info.IsDir() {
		return false
	}
	if e, sent := t.entries[p]; sent && e.mode.IsRegular() {
		return t.Changed(p)
	}
	return changeTime(info).After(t.started)
}

func (r Returned) content() uint64 { return xxh3.HashString(r.SHA256 + "\x00" + r.Link) }

// equals reports whether a file of this machine has the returned content.
func (r Returned) equals(name string) bool {
	if r.Link != "" {
		target, _ := os.Readlink(name) // "" for other files
		return target == r.Link
	}
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // only read
	hash := sha256.New()
	_, err = io.Copy(hash, f)
	return err == nil && hex.EncodeToString(hash.Sum(nil)) == r.SHA256
}

// Move moves the files that Check has returned into place.
func (r *Receiver) Move(partition int, files []Returned) error {
	t := r.tree
	for _, f := range files {
		name := t.local(f.Path)
		before, err := os.Lstat(name)
		_, sent := t.entries[f.Path]
		isResult := !sent || err == nil && t.history.has(f.Path, before)
		if err := f.replace(name); err != nil {
			return fmt.Errorf("move %q into place: %w", f.Path, err)
		}
		if f.isDir() {
			continue
		}
		r.origins[xxh3.HashString128(f.Path)] = origin{content: f.content(), partition: int32(partition), isLink: f.Link != ""}
		if after, err := os.Lstat(name); err == nil && isResult {
			t.history.add(f.Path, after)
		}
	}
	return nil
}

// replace is Place for a name that may exist. As in a task, a file is written through a link, and keeps its permissions.
func (r Returned) replace(name string) error {
	if r.Link != "" {
		_ = os.Remove(name) // Place reports errors
	}
	old, err := os.Stat(name)
	if r.Staged == "" || err != nil {
		return r.Place(name)
	}
	if name, err = filepath.EvalSymlinks(name); err != nil {
		return err
	}
	// The task began with one of two modes. Only what it changed is applied.
	mode, start := old.Mode().Perm(), fs.FileMode(0o644)
	if mode&0o100 != 0 {
		start = 0o755
	}
	mode = (mode | r.Mode&^start) &^ (start &^ r.Mode)
	if err := os.Chmod(r.Staged, mode); err != nil {
		return err
	}
	return r.Place(name)
}

// Place creates the file, link or directory under a name of this machine.
func (r Returned) Place(name string) error {
	if r.isDir() {
		return os.MkdirAll(name, 0o777)
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return err
	}
	if r.Link != "" {
		return os.Symlink(r.Link, name)
	}
	err := os.Rename(r.Staged, name)
	if errors.Is(err, syscall.EXDEV) {
		return copyAcross(r.Staged, name)
	}
	return err
}

// copyAcross replaces a file by one of another file system. The copy appears only once it is complete.
func copyAcross(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // only read
	info, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := os.CreateTemp(filepath.Dir(to), outdir.StagingPrefix)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(out.Name()) }() // it is gone after the rename
	_, err = io.Copy(out, in)
	if err := errors.Join(err, out.Chmod(info.Mode()), out.Close(), os.Chtimes(out.Name(), info.ModTime(), info.ModTime())); err != nil {
		return err
	}
	return os.Rename(out.Name(), to)
}

// Warnings describes the files that were not moved into place although their partitions have succeeded.
func (r *Receiver) Warnings() []string {
	return r.dropped.appendTo(nil, "what tasks wrote to %s did not come back, because they did not see these directories")
}
