package serve

import (
	"errors"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// directBlock is the size of a direct write: a multiple of every disk's block, and large enough for its full speed.
const directBlock = 1 << 20

// directBuffers are aligned to pages, like every large allocation.
var directBuffers = sync.Pool{New: func() any { return new([directBlock]byte) }}

// directWriter writes whole blocks past the page cache, if the file system allows it. That suits a file that is synced immediately: it
// saves allocating and copying the pages, and a large upload does not evict the files of running tasks.
type directWriter struct {
	file   *os.File
	buffer *[directBlock]byte
	used   int
	direct bool
}

// newDirectWriter returns a writer for an empty file. The caller must call finish once.
func newDirectWriter(f *os.File) *directWriter {
	w := &directWriter{file: f, buffer: directBuffers.Get().(*[directBlock]byte)}
	w.direct = w.setFlags(unix.O_DIRECT) == nil
	return w
}

func (w *directWriter) setFlags(flags int) error {
	_, err := unix.FcntlInt(w.file.Fd(), unix.F_SETFL, flags)
	return os.NewSyscallError("fcntl", err)
}

func (w *directWriter) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		n := copy(w.buffer[w.used:], b[written:])
		w.used += n
		written += n
		if w.used == directBlock {
			err = w.flush()
		}
	}
	return written, err
}

// flush writes the buffer. A partial block goes through the page cache, and so does everything after the file system has rejected a block.
func (w *directWriter) flush() error {
	b := w.buffer[:w.used]
	w.used = 0
	if w.direct {
		if len(b) == directBlock {
			n, err := w.file.Write(b)
			if !errors.Is(err, unix.EINVAL) {
				return err
			}
			b = b[n:]
		}
		w.direct = false
		if err := w.setFlags(0); err != nil {
			return err
		}
	}
	_, err := w.file.Write(b)
	return err
}

// finish writes the rest, and releases the buffer.
func (w *directWriter) finish() error {
	defer directBuffers.Put(w.buffer)
	return w.flush()
}
