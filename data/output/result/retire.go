package result

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"
)

// coarsestTime is the resolution of modification times on FAT, the coarsest in use.
const coarsestTime = 2 * time.Second

// listedFile is a file of an earlier result that still exists.
type listedFile struct {
	entry
	name string   // in the result
	dir  *os.Root // its directory
	info fs.FileInfo
}

// retire moves the files of an earlier result to a directory or, if to is "", deletes them. It sets edited files aside
// instead of deleting them. withFailed includes the outputs of the run's failed attempts.
//
// Only the comparison of the contents can be cancelled. It changes nothing, and the rest takes little time.
func (d *destination) retire(ctx context.Context, old *priorResult, to string, withFailed bool) error {
	if withFailed {
		if err := d.retireFailed(ctx, old, to); err != nil {
			return err
		}
	}
	edited, started, buf := map[string]bool{}, time.Now().Add(-coarsestTime), make([]byte, 256<<10)
	if to == "" {
		err := d.eachFile(old, func(string) {}, func(f listedFile) error {
			if !d.unchanged(ctx, old, f, buf) {
				edited[f.name] = true
			}
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	if list := path.Join(old.dir(), retiringList); old.list != list {
		if err := d.move(old.list, list); err != nil {
			return err
		}
		old.list = list
	}
	err := d.eachFile(old, d.prune, func(f listedFile) error {
		name := path.Join(old.dir(), f.name)
		switch {
		case to != "" && d.occupied(path.Join(to, f.name)) && !d.unchanged(context.WithoutCancel(ctx), old, f, buf):
			return d.setAside(name) // it was created after an interrupted commit had moved the listed one
		case to != "":
			return d.move(name, path.Join(to, f.name))
		case edited[f.name], f.Link == "" && f.info.ModTime().After(started) && !d.unchanged(context.WithoutCancel(ctx), old, f, buf):
			return d.setAside(name)
		}
		if err := d.step(); err != nil {
			return err
		}
		return f.dir.Remove(path.Base(f.name))
	})
	switch {
	case err != nil:
	case to != "":
		err = d.move(old.list, path.Join(to, listName))
	case old.edited:
		err = d.setAside(old.list)
	default:
		if err = d.step(); err == nil {
			err = d.root.Remove(old.list)
		}
	}
	if err == nil {
		d.prune(old.dir())
	}
	return err
}

// retireFailed retires the result in FailedDir if it is of the same run.
func (d *destination) retireFailed(ctx context.Context, old *priorResult, to string) error {
	failed, err := findPrior(d.root, path.Join(old.dir(), FailedDir))
	if failed == nil || failed.Run != old.Run {
		return err
	}
	if to != "" {
		to = path.Join(to, FailedDir)
	}
	return d.retire(ctx, failed, to, false)
}

// eachFile calls fn for the listed files that exist and are not kept, and leaveDir after the last file of each directory. It follows
// no links.
func (d *destination) eachFile(old *priorResult, leaveDir func(dir string), fn func(listedFile) error) error {
	var dir *os.Root // nil if it is gone
	current := ""
	leave := func() {
		if dir != nil {
			_ = dir.Close()
		}
		dir = nil
		if current != "" {
			leaveDir(current)
		}
	}
	defer leave()
	isOwn := old.dir() == "."
	return old.each(isOwn && d.keepsAllNested, func(name string, e entry) (err error) {
		if isOwn && d.kept.has(name) {
			return nil
		}
		if parent := path.Join(old.dir(), path.Dir(name)); parent != current {
			leave()
			current = parent
			if isRealDir(d.root, parent) {
				dir, err = d.root.OpenRoot(parent)
			}
		}
		if dir == nil {
			return err
		}
		info, err := lstat(dir, path.Base(name))
		if info == nil || info.IsDir() {
			return err
		}
		return fn(listedFile{e, name, dir, info})
	})
}

// prune removes a directory and its parents if they are empty, unless the staged result has them too.
func (d *destination) prune(dir string) {
	for ; dir != "." && !isRealDir(d.root, stagingDir+"/"+dir); dir = path.Dir(dir) {
		if isRealDir(d.root, dir) && d.root.Remove(dir) != nil {
			return
		}
	}
}

// unchanged reports whether a file can be deleted without loss: it is as it was written, or the staged result has it too.
func (d *destination) unchanged(ctx context.Context, old *priorResult, f listedFile, buf []byte) bool {
	base := path.Base(f.name)
	switch {
	case f.Link != "" && f.info.Mode()&fs.ModeSymlink != 0:
		linkTarget, err := f.dir.Readlink(base)
		linkTarget = filepath.ToSlash(linkTarget)
		renamed := !path.IsAbs(linkTarget) && (f.Original != "" || strings.Contains(linkTarget, "%")) // the list has the original target
		return err == nil && (renamed || path.Join(path.Dir(f.name), linkTarget) == path.Join(path.Dir(f.name), f.Link))
	case !f.info.Mode().IsRegular():
		return false
	case f.Link != "": // it was replaced by a copy
		sum := digest(ctx, f.dir, base, buf)
		return sum != "" && sum == digest(ctx, d.root, path.Join(old.dir(), path.Dir(f.name), f.Link), buf)
	case f.Size == unknownSize:
		return f.info.ModTime().Sub(old.modTime).Abs() < legacyTableDelay
	case f.Size == 0 && f.info.Size() == 0:
		return true
	}
	if staged, err := d.root.Lstat(stagingDir + "/" + f.name); err == nil && os.SameFile(staged, f.info) {
		return true
	}
	return f.Size == f.info.Size() && f.SHA256 != "" && digest(ctx, f.dir, base, buf) == f.SHA256
}

// digest returns the hex sha256 of a file, or "" if it cannot be read or the context is done.
func digest(ctx context.Context, dir *os.Root, name string, buf []byte) string {
	f, err := dir.OpenFile(name, os.O_RDONLY|noPoll, 0)
	if err != nil {
		return ""
	}
	defer f.Close()
	for sum := sha256.New(); ctx.Err() == nil; {
		n, err := f.Read(buf)
		sum.Write(buf[:n])
		if errors.Is(err, io.EOF) {
			return hex.EncodeToString(sum.Sum(nil))
		} else if err != nil {
			break
		}
	}
	return ""
}
