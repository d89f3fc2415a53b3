package publish

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/sheaf"
)

// Several clients may publish to one directory over NFS, where a lock may hold only for its own machine. So Replace
// uses none, but operations that every file server executes atomically and for one caller only:
//
//   - The first version is a hard link to a complete file. It fails if the name exists.
//   - A later version begins as a directory with the complete file, under a random name. Renaming this directory to the
//     name that belongs to the replaced version decides which writer succeeds that version, because a directory cannot
//     replace one that is not empty. Then the file moves from there to its final name. Any process can take this second
//     step, so a writer that dies in between blocks nobody, and nobody can take it twice, so one that was paused in
//     between overwrites no later version.
//
// The empty directory is removed, so a writer that has paused for long may win the same name again. Its file is never moved: the
// second step checks the version after it has seen the file's name.

// successionInfix is between the name of an object and the version that a directory's file succeeds.
const successionInfix = ".after-"

// takenName is a file that releases up to 0.6.0 leave in such a directory.
const takenName = "taken"

// inSuccessionDir reports whether name is in a directory that decides the next version of an object.
func inSuccessionDir(name, object string) bool {
	return strings.HasPrefix(name, path.Join(path.Dir(object), "."+path.Base(object)+successionInfix))
}

// Replace implements [Destination].
func (d *dirDestination) Replace(ctx context.Context, name string, data []byte, version string) error {
	if err := d.makeDirs(path.Dir(name)); err != nil {
		return err
	}
	switch _, current, err := d.Get(ctx, name); {
	case err != nil && sheaf.ClassOf(err) != sheaf.NotFound:
		return err
	case current != version:
		return ErrVersionMismatch
	}
	next := path.Join(path.Dir(name), "."+path.Base(name)+".new-"+rand.Text())
	defer func() { _ = d.root.RemoveAll(next) }() // a losing proposal, or the temporary name of the first version
	var err error
	if version == "" {
		err = d.createFirst(next, name, data)
	} else {
		err = d.replaceVersion(ctx, next, name, data, version)
	}
	if errors.Is(err, fs.ErrExist) || errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, fs.ErrNotExist) {
		return ErrVersionMismatch // another writer won, or deleted the unpublished files
	}
	return fileError("write "+name, err)
}

// createFirst writes the first version of an object.
func (d *dirDestination) createFirst(next, name string, data []byte) error {
	if err := d.writeDurably(next, data); err != nil {
		return err
	}
	err := d.root.Link(next, name)
	if hasNoLinks(err) {
		err = d.renameNoReplace(next, name)
	}
	if err != nil {
		return err
	}
	return d.syncDir(path.Dir(name))
}

// hasNoLinks reports whether creating a link has failed because the file system has none, such as FAT.
func hasNoLinks(err error) bool {
	return errors.Is(err, unix.EPERM) || errors.Is(err, errors.ErrUnsupported)
}

// renameNoReplace renames a file unless the new name exists.
func (d *dirDestination) renameNoReplace(from, to string) error {
	dir, err := d.root.Open(path.Dir(to))
	if err != nil {
		return err
	}
	defer dir.Close()
	fd := int(dir.Fd())
	return os.NewSyscallError("renameat2", unix.Renameat2(fd, path.Base(from), fd, path.Base(to), unix.RENAME_NOREPLACE))
}

// replaceVersion replaces an existing version.
func (d *dirDestination) replaceVersion(ctx context.Context, next, name string, data []byte, version string) error {
	if err := d.propose(next, data); err != nil {
		return err
	}
	after := path.Join(path.Dir(name), "."+path.Base(name)+successionInfix+version)
	defer func() { _ = d.root.Remove(after) }() // fails while another writer's file is in it
	renameErr := d.root.Rename(next, after)
	if renameErr != nil && !errors.Is(renameErr, fs.ErrExist) && !errors.Is(renameErr, unix.ENOTEMPTY) {
		return renameErr
	}
	if err := cmp.Or(d.install(ctx, after, name, version), renameErr); err != nil {
		return err
	}
	if err := d.root.Remove(path.Join(after, path.Base(next))); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fs.ErrExist) // nobody has moved it: the version was replaced before
	}
	return d.syncDir(path.Dir(name))
}

// install moves the file that succeeds a version to its final name, whoever wrote it, unless that version is gone.
func (d *dirDestination) install(ctx context.Context, after, name, version string) error {
	entries, err := fs.ReadDir(d.root.FS(), after)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, current, err := d.Get(ctx, name); err != nil || current != version {
		return err
	}
	for _, e := range entries {
		if e.Name() == takenName {
			continue
		}
		if err := d.root.Rename(path.Join(after, e.Name()), name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return d.syncDir(path.Dir(name))
}

// propose creates the directory of a version. The file in it has the same random name.
func (d *dirDestination) propose(next string, data []byte) error {
	if err := d.root.Mkdir(next, 0o755); err != nil {
		return err
	}
	if err := d.writeDurably(path.Join(next, path.Base(next)), data); err != nil {
		return err
	}
	return d.syncDir(next)
}

func (d *dirDestination) writeDurably(name string, data []byte) error {
	f, err := d.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|unix.O_NOFOLLOW, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
