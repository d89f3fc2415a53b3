package donefile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/netfs"
)

const (
	// syncDelay is how long a line may stay in the kernel's cache. The rest of a second is for the sync.
	syncDelay = 500 * time.Millisecond
	// maxLineBytes exceeds the line of any item, even if all its bytes are escaped.
	maxLineBytes = 16 << 20
)

// list is the user's file. It is opened for each use, because editors and Git replace it.
type list struct {
	path    string
	isDirty atomic.Bool

	syncMu  sync.Mutex
	syncErr error // the kernel reports it only once
}

// read calls visit with each line that is not blank, and reports whether the last one lacks its end.
func (l *list) read(visit func(line string) error) (isUnended bool, err error) {
	f, err := netfs.Open(l.path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer f.Close()
	return readLines(f, visit)
}

func readLines(r io.Reader, visit func(line string) error) (isUnended bool, err error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineBytes)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		if end := bytes.IndexAny(data, "\r\n"); end >= 0 { // CRLF is a line and a blank one; values have both characters only as escapes
			return end + 1, data[:end], nil
		}
		isUnended = isUnended || atEOF && len(data) > 0
		return bufio.ScanLines(data, atEOF)
	})
	for lines.Scan() {
		switch line := strings.TrimSpace(strings.TrimPrefix(lines.Text(), byteOrderMark)); { // sort may have moved the mark
		case strings.Contains(line, "\x00"):
			return false, errors.New("it has NUL bytes\nsave it as UTF-8; after a power failure, check its end")
		case line != "":
			if err := visit(line); err != nil {
				return false, err
			}
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return false, fmt.Errorf("it has a line of more than %d MiB\nname a list of items, or a new file", maxLineBytes>>20)
	}
	return isUnended, lines.Err()
}

// create makes sure that the file exists, and takes further lines.
func (l *list) create() error {
	if err := l.write(""); err != nil {
		return err
	}
	_ = durable.SyncDir(filepath.Dir(l.path)) // some file systems cannot
	return nil
}

// append adds lines, and syncs them soon, after a file on which they depend.
func (l *list) append(lines string, first *os.File) error {
	err := l.write(lines)
	if !l.isDirty.Swap(true) {
		time.AfterFunc(syncDelay, func() { _ = l.sync(first) }) // the last call returns the error again
	}
	return err
}

// write appends all of a text or nothing: a part of a name may be another item.
func (l *list) write(text string) error {
	f, err := os.OpenFile(l.path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o666)
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	last := []byte{'\n'}
	if _, _ = f.ReadAt(last, size-1); last[0] != '\n' { // an empty file has none
		text = "\n" + text
	}
	return durable.AppendAndClose(f, []byte(text))
}

func (l *list) sync(first *os.File) error {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if !l.isDirty.Swap(false) || l.syncErr != nil {
		return l.syncErr
	}
	f, err := os.OpenFile(l.path, os.O_WRONLY, 0)
	if err != nil { // an editor may be saving it
		return err
	}
	l.syncErr = errors.Join(first.Sync(), f.Sync(), f.Close())
	return l.syncErr
}
