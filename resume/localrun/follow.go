package localrun

import (
	"io"
	"math"
	"os"
	"path/filepath"
)

// RequestStop asks the command of the record in path to stop, as Ctrl-C does.
func RequestStop(path string) error { return os.WriteFile(filepath.Join(path, stopFile), nil, 0o600) }

// Tail copies a file of a record that may still grow.
type Tail struct {
	Path   string
	To     io.Writer
	Offset int64 // how much was copied
}

// StderrSize returns how much the command of the record in path has printed to stderr. It is 0 unless the command is detached.
func StderrSize(path string) int64 {
	info, err := os.Stat(filepath.Join(path, StderrFile))
	if err != nil {
		return 0
	}
	return info.Size()
}

// CopyNew copies what the file has gained since the last call.
func (t *Tail) CopyNew() error { return t.CopyUpTo(math.MaxInt64) }

// CopyUpTo is CopyNew for the bytes before end. It opens the file each time, because NFS shows new data only then.
func (t *Tail) CopyUpTo(end int64) error {
	f, err := os.Open(t.Path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	if _, err := f.Seek(t.Offset, io.SeekStart); err != nil {
		return err
	}
	n, err := io.Copy(t.To, io.LimitReader(f, end-t.Offset))
	t.Offset += n
	return err
}
