// Package ledger keeps a number for each of up to millions of paths, in a file that is only appended to.
//
// A record is the hash of a path and its number, little-endian. A later record replaces an earlier one, and 0 removes it.
package ledger

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/netfs"
)

const (
	recordBytes = 16
	maxBytes    = 1 << 30
)

// Ledger is the content of one file. It is read at its first use.
type Ledger struct {
	// Dir, unless it is "", has absolute paths kept also relative to this directory, so that they are found after both have moved.
	Dir string
	// Mode is that of a new file, or 0 for a private one.
	Mode fs.FileMode

	path    string
	values  map[uint64]uint64
	size    int64 // of what was read
	pending []byte
	readErr error

	isShared    bool
	askedServer time.Time
}

// New returns the ledger in a file, which need not exist.
func New(path string) *Ledger { return &Ledger{path: path} }

// NewShared is New for a file to which other processes append too.
func NewShared(path string) *Ledger { return &Ledger{path: path, isShared: true} }

// Refresh reads what has been appended since the last call. What another machine has appended may take a second to show.
func (l *Ledger) Refresh() error {
	if l.values == nil {
		l.values = map[uint64]uint64{}
	}
	if time.Since(l.askedServer) > time.Second {
		_, _ = netfs.Lstat(l.path) // readFrom reports an error
		l.askedServer = time.Now()
	}
	var data []byte
	for data, l.readErr = readFrom(l.path, l.size); len(data) >= recordBytes; data = data[recordBytes:] {
		l.put(binary.LittleEndian.Uint64(data), binary.LittleEndian.Uint64(data[8:]))
		l.size += recordBytes
	}
	return l.readErr
}

func readFrom(path string, offset int64) ([]byte, error) {
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nil, nil
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular() || info.Size() > maxBytes: // others may have written it
		return nil, fmt.Errorf("%s is no regular file of at most 1 GiB", path)
	case info.Size() <= offset:
		return nil, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}

func (l *Ledger) load() {
	if l.values == nil {
		_ = l.Refresh() // Flush returns the error
	}
}

func (l *Ledger) put(key, value uint64) {
	if value == 0 {
		delete(l.values, key)
	} else {
		l.values[key] = value
	}
}

// IsEmpty reports whether no path has a number.
func (l *Ledger) IsEmpty() bool {
	l.load()
	return len(l.values) == 0
}

// Get returns the number of a path, or 0.
func (l *Ledger) Get(path string) uint64 {
	l.load()
	value := l.values[xxh3.HashString(path)]
	if relative := l.relative(path); value == 0 && relative != "" {
		return l.values[xxh3.HashString(relative)]
	}
	return value
}

// relative returns the second key of a path, or "".
func (l *Ledger) relative(path string) string {
	if l.Dir == "" || !filepath.IsAbs(path) {
		return ""
	}
	relative, _ := filepath.Rel(l.Dir, path) // "" on another volume
	return relative
}

// Set gives a path a number. Only Flush stores it.
func (l *Ledger) Set(path string, value uint64) {
	l.load()
	l.set(xxh3.HashString(path), value)
	if relative := l.relative(path); relative != "" {
		l.set(xxh3.HashString(relative), value)
	}
}

func (l *Ledger) set(key, value uint64) {
	if l.values[key] != value {
		l.put(key, value)
		l.pending = appendRecord(l.pending, key, value)
	}
}

// Merge is Set for all paths of another ledger.
func (l *Ledger) Merge(other *Ledger) error {
	err := errors.Join(l.Refresh(), other.Refresh())
	for key, value := range other.values {
		l.set(key, value)
	}
	return err
}

func appendRecord(b []byte, key, value uint64) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, key), value)
}

// Flush appends the changes to the file.
func (l *Ledger) Flush() error {
	if len(l.pending) == 0 || l.readErr != nil {
		return l.readErr
	}
	if l.isShared {
		defer filelock.AwaitTurn(l.path)()
	}
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, cmp.Or(l.Mode, 0o600))
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if torn := size % recordBytes; torn != 0 { // it would shift all later records
		err = os.Truncate(l.path, size-torn)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if err := durable.AppendAndClose(f, l.pending); err != nil {
		return err
	}
	l.pending = l.pending[:0]
	return nil
}

// Compact rewrites a file that had mostly obsolete records when it was read. No other process may use it. It ignores errors, after which
// the file stays as it is.
func (l *Ledger) Compact() {
	if l.readErr != nil || l.size <= 2*recordBytes*int64(len(l.values)) {
		return
	}
	var data []byte
	for key, value := range l.values {
		data = appendRecord(data, key, value)
	}
	if durable.Replace(l.path, data) == nil {
		l.size, l.pending = int64(len(data)), nil
	}
}
