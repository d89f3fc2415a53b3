package upload

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"runtime"
	"sync"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// fileStat has the attributes that change with a file. For an entry that is not a local file, only size is set.
type fileStat struct {
	size, mtime int64
	key         uint64
	isWeak      bool
}

// looksExecutable reports whether the beginning of a file makes it executable. Only Windows needs this: it has no such permission.
func looksExecutable(head []byte) bool {
	return runtime.GOOS == "windows" && scriptscan.IsExecutable(head)
}

// bufferBytes is large enough to make system calls negligible, and small enough for a CPU's cache.
const bufferBytes = 256 << 10

var buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

// read passes the section's bytes to consume. It returns a *changedError unless the file is still unchanged afterwards. prepare
// gets a local file first, and may be nil.
func (s section) read(ctx context.Context, prepare func(*os.File), unchanged func(fileStat) bool, consume func([]byte) error) error {
	o := s.member.origin
	name, open := s.member.Path, o.Open
	if open == nil {
		name = o.localPath(name)
		open = func() (io.ReadCloser, error) { return fileversion.Open(name) }
	}
	failure := func(err error) error {
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return &changedError{name}
		}
		return readError(name, err)
	}
	r, err := open()
	if err != nil {
		return failure(err)
	}
	defer r.Close()
	if f, ok := r.(*os.File); ok && o.Open == nil && prepare != nil {
		prepare(f)
	}
	if seeker, ok := r.(io.Seeker); ok && s.offset > 0 {
		_, err = seeker.Seek(s.offset, io.SeekCurrent)
	} else if s.offset > 0 {
		_, err = io.CopyN(io.Discard, r, s.offset)
	}
	if err != nil {
		return failure(err)
	}
	buffer := buffers.Get().(*[bufferBytes]byte)
	defer buffers.Put(buffer)
	for left := s.size; left > 0; left -= bufferBytes {
		b := buffer[:min(left, bufferBytes)]
		if _, err := io.ReadFull(r, b); err != nil {
			return failure(err)
		}
		if err := errors.Join(ctx.Err(), consume(b)); err != nil {
			return err
		}
	}
	if o.Open != nil {
		return nil
	}
	info, err := r.(*os.File).Stat()
	if err != nil {
		return failure(err)
	}
	if !unchanged(statOf(name, info)) {
		return &changedError{name}
	}
	return nil
}

func statOf(name string, info fs.FileInfo) fileStat {
	key, isWeak := fileversion.Key(name, info)
	return fileStat{info.Size(), info.ModTime().UnixNano(), key, isWeak}
}
