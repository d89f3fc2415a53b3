package checkout

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"time"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/drivers/mount"
	"github.com/sheaf-run/agent/sheaf"
)

// archive writes entries without owners. Its format keeps names of any bytes and times in nanoseconds.
type archive struct{ *tar.Writer }

func (a *archive) add(h tar.Header) error {
	h.Format = tar.FormatPAX
	if h.ModTime.IsZero() {
		h.ModTime = time.Now()
	}
	return a.WriteHeader(&h)
}

func (a *archive) addDir(name string) error {
	return a.add(tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755})
}

func (a *archive) addBytes(name string, data []byte) error {
	return a.addJobFile(name, sheaf.JobFile{Data: data})
}

func (a *archive) addJobFile(name string, f sheaf.JobFile) error {
	h := tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(f.Data)), ModTime: f.Modified}
	if f.Executable {
		h.Mode = 0o755
	}
	if err := a.add(h); err != nil {
		return err
	}
	_, err := a.Write(f.Data)
	return err
}

// addTree adds a staged directory. It adds links as links, and reads nothing outside of the directory.
func (a *archive) addTree(m stage.Mount) error {
	name, host := m.Target, m.Host
	if m.NoSymlinks {
		dir, err := mount.OpenNoSymlinks(host)
		if err != nil {
			return err
		}
		defer func() { _ = dir.Close() }() // only read
		host = beneath.ProcPath(int(dir.Fd())) + "/"
	}
	root, err := os.OpenRoot(host)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // only read
	return beneath.Walk(host, func(e beneath.Entry, kind fs.FileMode) error {
		rel := path.Join(".", e.Path[len(host):])
		entry := path.Join(name, rel)
		switch kind {
		case fs.ModeDir:
			return a.addDir(entry)
		case fs.ModeSymlink:
			target, err := root.Readlink(rel)
			if err != nil {
				return err
			}
			return a.add(tar.Header{Typeflag: tar.TypeSymlink, Name: entry, Linkname: target})
		case 0:
			return a.addFile(entry, root, rel)
		}
		return nil // such as a socket in an input that is mounted whole
	})
}

func (a *archive) addFile(name string, root *os.Root, rel string) error {
	f, err := root.Open(rel)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	err = a.add(tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: int64(info.Mode().Perm()), Size: info.Size(), ModTime: info.ModTime()})
	if err != nil {
		return err
	}
	_, err = io.CopyN(a, f, info.Size())
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%q shrank while it was read", name)
	}
	return err
}
