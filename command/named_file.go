package command

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/durable"
)

// headBytes is how much of a file tells its kind, also if it is compressed.
const headBytes = 64 << 10

// replaceFile writes a file that the user has named. The file appears only once write has succeeded. It may replace an
// empty file, or one of the same kind, as recognized by its head: any other was more likely named by mistake. A link stays,
// and a pipe or device receives the content.
func replaceFile(name string, mode fs.FileMode, kind string, recognize func(head []byte) bool, write func(*os.File) error) error {
	target, dir, stream := name, filepath.Dir(name), false
	switch info, err := os.Stat(name); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return usage("write the %s: %v", kind, err)
	case info.IsDir():
		return usage("write the %s to %q: it is a folder\nname a file", kind, name)
	case !info.Mode().IsRegular():
		dir, stream = "", true
	default:
		head, err := readHead(name)
		if err == nil {
			target, err = filepath.EvalSymlinks(name)
		}
		if err != nil {
			return usage("write the %s: %v", kind, err)
		}
		if len(head) > 0 && !recognize(head) {
			return usage("write the %s to %q: the file exists, and is not a %s\nname another file, or remove it first", kind, name, kind)
		}
		dir = filepath.Dir(target)
	}
	f, err := os.CreateTemp(dir, ".sheaf-*")
	if err != nil {
		return usage("write the %s to %q: %v", kind, name, errors.Unwrap(err))
	}
	defer func() { _, _ = f.Close(), os.Remove(f.Name()) }() // both fail after the rename
	if err := write(f); err != nil {
		return err
	}
	if stream {
		err = copyToStream(f, name)
	} else if err = errors.Join(f.Chmod(mode), f.Sync(), f.Close()); err == nil {
		err = durable.Rename(f.Name(), target)
	}
	if err != nil {
		return fmt.Errorf("write the %s to %q: %w", kind, name, err)
	}
	return nil
}

func readHead(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, headBytes))
}

func copyToStream(from *os.File, name string) error {
	if _, err := from.Seek(0, io.SeekStart); err != nil {
		return err
	}
	to, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close())
}

// rewriteFile replaces the content of a small file in place, so that it keeps its owner, mode and links. It first writes the part
// by which the file grows: on a full disk, the old content stays.
func rewriteFile(name string, content []byte) (err error) {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := f.Write(content[min(size, int64(len(content))):]); err != nil {
		return errors.Join(err, f.Truncate(size))
	}
	if _, err := f.WriteAt(content, 0); err != nil {
		return err
	}
	return f.Truncate(int64(len(content)))
}
