package exec

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/localexec"
)

// feedPipeSize is the capacity of a program's stdin, and Linux's default limit for users. It holds references to the file's pages, not
// copies, and a large pipe needs fewer wakeups.
const feedPipeSize = 1 << 20

// feeder writes ranges of a file to a program's stdin. The program gets a pipe, so that it sees neither more nor less than them.
type feeder struct {
	reader, writer *os.File // reader is the program's end
	release        func() error
	done           chan struct{}
	err            error // valid after done
}

// openStdin returns the stdin that the client or the caller chose for an execution. Its File is nil if there is none.
func openStdin(shell *localexec.Shell, start *driverpb.Start) (localexec.FileRange, error) {
	if in := start.GetStdin(); in != nil {
		file, err := os.OpenFile(string(in.GetPath()), os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
		return localexec.FileRange{File: file, Header: in.GetHeader(), Offset: in.GetOffset(), Length: in.GetLength(), Release: file.Close},
			err
	}
	if shell == nil || shell.OpenStdin == nil || isSetup(start.GetEnv()) {
		return localexec.FileRange{}, nil
	}
	partition, err := partitionIndex(start.GetEnv())
	if err != nil {
		return localexec.FileRange{}, err
	}
	return shell.OpenStdin(partition)
}

// startFeeder returns nil if the execution has no stdin of its own.
func startFeeder(shell *localexec.Shell, start *driverpb.Start) (*feeder, error) {
	in, err := openStdin(shell, start)
	if err != nil || in.File == nil {
		return nil, err
	}
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return nil, errors.Join(fmt.Errorf("create pipe: %w", err), in.Release())
	}
	_, _ = unix.FcntlInt(uintptr(ends[1]), unix.F_SETPIPE_SZ, feedPipeSize) // only for speed
	_ = unix.SetNonblock(ends[1], true)                                     // cannot fail; it lets stop interrupt a write
	f := &feeder{reader: os.NewFile(uintptr(ends[0]), "stdin"), writer: os.NewFile(uintptr(ends[1]), "stdin"), release: in.Release,
		done: make(chan struct{})}
	go func() {
		defer close(f.done)
		f.err = f.feed(in.File, 0, in.Header)
		if f.err == nil {
			f.err = f.feed(in.File, in.Offset, in.Length)
		}
		_ = f.writer.Close() // nothing is buffered
	}()
	return f, nil
}

// feed writes one range. It returns no error if it is stopped: a program need not read all of its input.
func (f *feeder) feed(file *os.File, offset, length int64) error {
	conn, err := f.writer.SyscallConn()
	if err != nil {
		return nil //nolint:nilerr // stopped
	}
	src, end := int(file.Fd()), offset+length
	for offset < end && err == nil {
		if conn.Write(func(pipe uintptr) bool {
			var n int64
			n, err = unix.Splice(src, &offset, int(pipe), nil, int(min(end-offset, feedPipeSize)), unix.SPLICE_F_NONBLOCK)
			if n == 0 && err == nil {
				err = io.ErrUnexpectedEOF
			}
			return !errors.Is(err, unix.EAGAIN)
		}) != nil {
			return nil //nolint:nilerr // stopped
		}
		if errors.Is(err, unix.EINTR) {
			err = nil
		}
	}
	if errors.Is(err, unix.EINVAL) { // the file system cannot splice
		_, err = io.CopyN(f.writer, io.NewSectionReader(file, offset, end-offset), end-offset)
		if errors.Is(err, os.ErrClosed) {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("read stdin from %s: %w", file.Name(), err)
	}
	return nil
}

// stop ends the feeder, and returns an error if the program's input was cut short. f may be nil.
func (f *feeder) stop() error {
	if f == nil {
		return nil
	}
	_ = f.writer.Close() // the feeder may have closed it
	<-f.done
	_ = f.reader.Close() // open until now, so that no write fails with EPIPE
	return cmp.Or(f.release(), f.err)
}
