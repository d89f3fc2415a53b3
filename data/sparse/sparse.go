// Package sparse writes files with holes in place of zeros, so that a copy of a disk image takes no more space than the original.
package sparse

import (
	"bytes"
	"os"
)

// blockSize is the size of the smallest hole: a block of common file systems.
const blockSize = 4096

var zeros [blockSize]byte

// WriteAt writes b at an offset, except for its blocks of zeros. The file must have no data there yet. If b ends with zeros, the
// file may be shorter than its content, until the caller truncates it to its size.
func WriteAt(f *os.File, b []byte, offset int64) error {
	from := 0 // the first byte that is neither written nor skipped
	for pos := 0; pos < len(b); {
		end := min(len(b), pos+blockSize-int((offset+int64(pos))%blockSize))
		if bytes.Equal(b[pos:end], zeros[:end-pos]) {
			if _, err := f.WriteAt(b[from:pos], offset+int64(from)); err != nil {
				return err
			}
			from = end
		}
		pos = end
	}
	_, err := f.WriteAt(b[from:], offset+int64(from))
	return err
}

// Writer writes an empty file from its beginning. Call Flush at the end.
type Writer struct {
	File *os.File

	size       int64
	endsInZero bool
}

// Write implements io.Writer.
func (w *Writer) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	if err := WriteAt(w.File, b, w.size); err != nil {
		return 0, err
	}
	w.size, w.endsInZero = w.size+int64(len(b)), b[len(b)-1] == 0
	return len(b), nil
}

// Flush extends the file by the hole at its end.
func (w *Writer) Flush() error {
	if !w.endsInZero {
		return nil
	}
	return w.File.Truncate(w.size)
}
