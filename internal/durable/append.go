package durable

import (
	"errors"
	"io"
	"os"
)

// Append adds all of data to a file that is open for appending, or nothing: a part would spoil the entries that follow. It does not sync,
// and a crash may still leave a part.
func Append(f *os.File, data []byte) error { return appendWhole(f, data, func() error { return nil }) }

// AppendAndClose is like Append, and also notices the errors that NFS reports only when the file is closed.
func AppendAndClose(f *os.File, data []byte) error { return appendWhole(f, data, f.Close) }

func appendWhole(f *os.File, data []byte, finish func() error) error {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return errors.Join(err, finish())
	}
	written, err := f.Write(data)
	if err = errors.Join(err, finish()); err == nil {
		return nil
	}
	info, _ := os.Stat(f.Name())
	if info != nil && info.Size() > size && info.Size() <= size+int64(written) { // any more is from another process
		_ = os.Truncate(f.Name(), size) // otherwise it is as after a crash
	}
	return err
}
