//go:build linux

package output

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/sheaf"
)

// readBuffer is the number of bytes per read. With more, sha256 dominates the cost.
const readBuffer = 128 << 10

// digester reads one file at a time.
type digester struct {
	hash hash.Hash
	buf  [readBuffer]byte
	head []byte // first bytes of the last file
	tail []byte // its last bytes
}

var digesters = sync.Pool{New: func() any { return &digester{hash: sha256.New()} }}

// digestFile completes the entry of an open file, and closes that. Package intact learns the digest, so that no task waits for a
// second read.
func digestFile(ctx context.Context, fd int, dir Dir, f *sheaf.File) error {
	d, _ := digesters.Get().(*digester)
	defer digesters.Put(d)
	var file *os.File
	var key uint64
	if f.Size < intact.MinKnownSize {
		defer func() { _ = unix.Close(fd) }()
	} else {
		file = os.NewFile(uintptr(fd), filepath.Join(dir.Host, f.Path))
		defer file.Close()
		key = intact.Settle(file)
	}
	n, err := d.read(ctx, fd, f.Size, dir.Header > 0 || dir.HasTables)
	if err != nil {
		return fmt.Errorf("read %q: %w", Clip(f.Path), err)
	}
	if n != f.Size {
		return sheaf.Invalid.Errorf("%q was written to while it was collected", Clip(f.Path)).
			WithHint("let the task wait for all processes that it starts")
	}
	var sum [sha256.Size]byte
	f.SHA256 = hex.EncodeToString(d.hash.Sum(sum[:0]))
	intact.Remember(file, key, f.SHA256)
	if lines := dir.headerLines(f.Path); lines > 0 && n > 0 {
		f.Header = Header(d.head, n, lines, f.Path)
		f.NoNewline = LacksNewline(f.Header, d.tail)
		if dir.HasTables {
			omitRow(f)
		}
	} else if n > 0 {
		f.Header = parquetHeader(d.head)
	}
	return nil
}

// read hashes a file and returns the number of its bytes. It stops at the first read that exceeds size.
func (d *digester) read(ctx context.Context, fd int, size int64, mayHaveHeader bool) (n int64, _ error) {
	d.hash.Reset()
	d.head, d.tail = d.head[:0], d.tail[:0]
	for size > 0 && n <= size {
		if err := ctx.Err(); err != nil {
			return n, err
		}
		k, err := unix.Read(fd, d.buf[:])
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || k == 0 {
			return n, err
		}
		chunk := d.buf[:k]
		d.hash.Write(chunk)
		if mayHaveHeader {
			d.head = append(d.head, chunk[:min(k, MaxHeader-len(d.head))]...)
			kept := copy(d.tail, lastBytes(d.tail))
			d.tail = append(d.tail[:kept], lastBytes(chunk)...)
		} else if n == 0 {
			d.head = append(d.head, chunk[:min(k, parquetPrefix)]...)
		}
		if n += int64(k); n == size && k < len(d.buf) {
			break
		}
	}
	return n, nil
}

func lastBytes(b []byte) []byte { return b[max(len(b)-TailSize, 0):] }
