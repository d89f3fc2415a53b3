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

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/sheaf"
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
	r := retirement{destination: d, old: old, to: to, edited: map[string]bool{}, journals: map[string][]listedFile{},
		started: time.Now().Add(-coarsestTime), buf: make([]byte, 256<<10)}
	err := d.eachFile(old, func(string) {}, func(f listedFile) error {
		if to == "" && !d.unchanged(ctx, old, f, r.buf) {
			r.edited[f.name] = true
		}
		if database := sheaf.JournalOf(f.name); database != "" {
			r.journals[database] = append(r.journals[database], f)
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	if list := path.Join(old.dir(), retiringList); old.list != list {
		if err := d.move(old.list, list); err != nil {
			return err
		}
		old.list = list
	}
	leaveDir := func(dir string) { d.prune(dir, old.dir()) }
	ctx = context.WithoutCancel(ctx)
	err = d.eachFile(old, leaveDir, func(f listedFile) error {
		if sheaf.JournalOf(f.name) != "" {
			return nil
		}
		return r.retireFiles(ctx, append([]listedFile{f}, r.journals[f.name]...))
	})
	if err == nil && len(r.journals) > 0 { // some have no database
		err = d.eachFile(old, leaveDir, func(f listedFile) error { return r.retireFiles(ctx, []listedFile{f}) })
	}
	switch {
	case err != nil:
	case to != "":
		err = d.move(old.list, path.Join(to, listName))
	case old.edited:
		err = d.keep(old.list)
	default:
		err = d.fsys.Remove(old.list)
	}
	if err == nil {
		leaveDir(old.dir())
	}
	return err
}

// retirement is the state of retire.
type retirement struct {
	*destination
	old *priorResult
	to  string

	edited   map[string]bool
	journals map[string][]listedFile // by the names of their databases; their directories are closed
	started  time.Time               // files that are newer have to be compared again
	buf      []byte
}

// retireFiles retires a file with those of its journals that are listed.
func (r *retirement) retireFiles(ctx context.Context, files []listedFile) error {
	var changes []deliver.Change
	staysWhole := r.to != ""
	for _, f := range files {
		f.dir = files[0].dir
		c := deliver.Change{Name: path.Join(r.old.dir(), f.name), Seen: f.info}
		if err := deliver.KeepPrivate(r.fsys, c.Name, stagingDir+"/"+f.name); err != nil {
			return err
		}
		isInTheWay := r.to != "" && r.occupied(path.Join(r.to, f.name)) // if it was created after an interrupted commit had moved it
		mayBeEdited := isInTheWay || r.to == "" && f.Link == "" && f.info.ModTime().After(r.started)
		if r.edited[f.name] || mayBeEdited && !r.unchanged(ctx, r.old, f, r.buf) {
			c.Keep, staysWhole = deliver.Edited, false
		}
		changes = append(changes, c)
	}
	if staysWhole && r.files.HasOtherJournals(changes...) { // those would stay behind
		changes[0].Keep, staysWhole = deliver.Database, false
	}
	if !staysWhole {
		return r.files.Apply(changes...)
	}
	for i, c := range changes {
		if err := r.move(c.Name, path.Join(r.to, files[i].name)); err != nil {
			return err
		}
	}
	return nil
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
			if isRealDir(d.fsys, parent) {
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

// prune removes a directory of the result in top, and its parents, if they are empty, unless the staged result has them too. Where that has
// one under its own top, it takes over what the user has closed.
func (d *destination) prune(dir, top string) {
	for ; dir != "." && !isRealDir(d.fsys, stagingDir+"/"+dir); dir = path.Dir(dir) {
		if name, isBelow := strings.CutPrefix(dir, top+"/"); isBelow {
			_ = deliver.KeepPrivate(d.fsys, dir, stagingDir+"/"+name) // an error would fail the next step too
		}
		d.fsys.closeBelow(dir)
		if isRealDir(d.fsys, dir) && d.root.Remove(dir) != nil {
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
	if staged, err := d.fsys.Lstat(stagingDir + "/" + f.name); err == nil && os.SameFile(staged, f.info) {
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
