package journal

import (
	"bufio"
	"errors"
	"os"
	"path/filepath"
	"time"
)

// Draft is a new journal that is not in place yet. The zero value drops all entries.
type Draft struct {
	file *os.File
	out  *bufio.Writer // its Flush returns the first error
	buf  []byte
}

// Create begins the file in a directory, in the format that a header needs. The header must be the first entry.
func (d *Draft) Create(dir string, head *Header) (err error) {
	if d.file, err = os.OpenFile(filepath.Join(dir, FileName+".new"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return err
	}
	d.out = bufio.NewWriterSize(d.file, bufferBytes)
	if head.IsPortable || head.IsMoved {
		_, _ = d.out.WriteString(newestMagic)
	} else {
		_, _ = d.out.WriteString(magic)
	}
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
	path, err := d.rename()
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		a.start(file, path)
	}
	return err
}

func (d *Draft) rename() (path string, err error) {
	path = filepath.Join(filepath.Dir(d.file.Name()), FileName)
	err = errors.Join(d.out.Flush(), d.file.Close()) // Windows cannot rename an open file
	if err == nil {
		err = os.Rename(d.file.Name(), path)
	}
	if err != nil {
		err = errors.Join(err, os.Remove(d.file.Name()))
	}
	return path, err
}

// Translate writes a new journal to a directory, and closes the history. It has another header, and the entries that translate puts for
// each of the others.
func (h *History) Translate(dir string, head Header, translate func(e Entry, put func(Entry))) error {
	defer h.Close()
	var d Draft
	if err := d.Create(dir, &head); err != nil {
		return err
	}
	d.Put(&head)
	_, readErr := readEntries(h.file, h.size, func(e Entry) {
		switch e.(type) {
		case *Header, *obsolete:
		default:
			translate(e, d.Put)
		}
	})
	lastHeartbeat := time.Unix(0, h.LastRun().End).Add(-KillSlack)
	h.Close()
	path, err := d.rename()
	return errors.Join(readErr, err, os.Chtimes(path, lastHeartbeat, lastHeartbeat))
}
