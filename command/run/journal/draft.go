package journal

import (
	"bufio"
	"errors"
	"os"
	"path/filepath"
)

// Draft is a new journal that is not in place yet. The zero value drops all entries.
type Draft struct {
	file *os.File
	out  *bufio.Writer // its Flush returns the first error
	buf  []byte
}

// Create begins the file in a directory.
func (d *Draft) Create(dir string) (err error) {
	if d.file, err = os.OpenFile(filepath.Join(dir, FileName+".new"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return err
	}
	d.out = bufio.NewWriterSize(d.file, bufferBytes)
	_, _ = d.out.WriteString(magic)
	return nil
}

// Put adds an entry. Commit reports errors.
func (d *Draft) Put(e Entry) {
	if d.out != nil {
		d.buf = appendEntry(d.buf[:0], e)
		_, _ = d.out.Write(d.buf)
	}
}

// Commit renames the file into place, and hands it to an appender.
func (d *Draft) Commit(a *Appender) error {
	path := filepath.Join(filepath.Dir(d.file.Name()), FileName)
	err := errors.Join(d.out.Flush(), d.file.Close()) // Windows cannot rename an open file
	if err == nil {
		err = os.Rename(d.file.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(d.file.Name()))
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		a.start(file, path)
	}
	return err
}
