package checkpoint

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/sheaf"
)

// archiveCheckpoint writes a directory to a tar file. A workspace would not keep its modes, its links or the times of its directories.
func archiveCheckpoint(dir, archive string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(archive, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := tar.NewWriter(file)
	err = filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil || name == dir {
			return err
		}
		return archiveEntry(w, dir, name, info)
	})
	return errors.Join(err, w.Close(), file.Close())
}

func archiveEntry(w *tar.Writer, dir, name string, info fs.FileInfo) error {
	h := &tar.Header{Name: "." + name[len(dir):], Mode: int64(info.Mode().Perm()), ModTime: info.ModTime(), Format: tar.FormatPAX}
	switch info.Mode().Type() {
	case fs.ModeDir:
		h.Typeflag = tar.TypeDir
		return w.WriteHeader(h)
	case fs.ModeSymlink:
		target, err := portableTarget(dir, name)
		if err != nil {
			return err
		}
		h.Typeflag, h.Linkname = tar.TypeSymlink, target
		return w.WriteHeader(h)
	case 0:
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
		if err = w.WriteHeader(h); err == nil {
			_, err = io.Copy(w, file)
		}
		return errors.Join(err, file.Close())
	}
	return nil // FIFOs and sockets have no content
}

// portableTarget returns the target of a link below dir. An absolute one within dir becomes relative, because dir moves.
func portableTarget(dir, link string) (string, error) {
	target, err := os.Readlink(link)
	if err != nil || !filepath.IsAbs(target) {
		return target, err
	}
	if resolved, err := filepath.EvalSymlinks(link); err == nil && sheaf.PathWithin(resolved, dir) {
		return filepath.Rel(filepath.Dir(link), resolved)
	}
	return target, nil
}
