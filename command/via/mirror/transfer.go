package mirror

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"runtime"
	"syscall"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

const (
	// partialPrefix begins the name of a file that has not arrived whole. The rest is a hash of its path and version.
	partialPrefix = workdir.ReservedPrefix + "part-"
	// bufferBytes is large enough to make system calls negligible.
	bufferBytes = 256 << 10
	// lengthBytes hold the length of a piece, big-endian.
	lengthBytes = 4
	// ownerWrite is a permission that a partial file always has.
	ownerWrite = 0o200
	// noWait keeps a FIFO from blocking, and saves Go four system calls for each file.
	noWait = syscall.O_NONBLOCK
)

// ErrVanished means that a file was removed or cut short after it was listed. The next plan sees that.
var ErrVanished = errors.New("the file has vanished")

// Partials has the sizes of the partial files of a side, by their paths.
type Partials map[string]int64

func partialPath(p string, source Stat) string {
	sum := xxh3.HashString(fmt.Sprintf("%q %d %d %d %d", p, source.Size, source.Time, source.Mode, source.Mark))
	return path.Join(parent(p), fmt.Sprintf("%s%x", partialPrefix, sum))
}

// Take returns how much has arrived of a version of a file, and removes it from the set. Those that nobody takes are obsolete.
func (s Partials) Take(p string, source Stat) (offset int64) {
	if len(s) == 0 || source.Kind != File {
		return 0
	}
	partial := partialPath(p, source)
	offset = min(s[partial], source.Size)
	delete(s, partial)
	return offset
}

// Part is a file to transfer. If the file is still that version, its first Offset bytes are left out.
type Part struct {
	Path   string
	Source Stat
	Offset int64
}

// header precedes the content of a file. That comes in pieces, each after its length. A length of 0 ends it early, and is followed by the
// reason, which is empty if the file was cut short.
type header struct {
	Source  Stat // zero if there is no content
	Mode    fs.FileMode
	Offset  int64
	Skipped Digest // of the bytes before Offset
	Failure string
}

// Stream carries values, and the contents of files between them. One goroutine may read while another writes.
type Stream struct {
	*gob.Encoder
	*gob.Decoder
	// OnContent is called with the size of each piece of a file.
	OnContent func(bytes int)

	in  *bufio.Reader
	out *bufio.Writer
}

// NewStream returns the stream of a connection.
func NewStream(conn io.ReadWriter) *Stream {
	s := &Stream{in: bufio.NewReaderSize(conn, bufferBytes), out: bufio.NewWriterSize(conn, bufferBytes), OnContent: func(int) {}}
	s.Encoder, s.Decoder = gob.NewEncoder(s.out), gob.NewDecoder(s.in)
	return s
}

func (s *Stream) Read(b []byte) (int, error) { return s.in.Read(b) }

func (s *Stream) Write(b []byte) (int, error) { return s.out.Write(b) }

// Flush sends what was written.
func (s *Stream) Flush() error { return s.out.Flush() }

// Send writes a file to a stream. It returns only the errors of that; the receiver learns of others.
func (t *Tree) Send(s *Stream, part Part) error {
	f, h, err := t.open(part)
	if errors.Is(err, fs.ErrNotExist) {
		return s.Encode(header{})
	}
	if err != nil {
		return s.Encode(header{Failure: cause(err).Error()})
	}
	defer f.Close()
	if err := s.Encode(h); err != nil {
		return err
	}
	for at := h.Offset; at < h.Source.Size; {
		if s.out.Available() <= lengthBytes {
			if err := s.out.Flush(); err != nil {
				return err
			}
		}
		frame := s.out.AvailableBuffer()[:min(h.Source.Size-at+lengthBytes, int64(s.out.Available()))]
		n, err := f.ReadAt(frame[lengthBytes:], at)
		if err != nil {
			return s.endEarly(err)
		}
		binary.BigEndian.PutUint32(frame, uint32(n))
		if _, err := s.out.Write(frame); err != nil {
			return err
		}
		at += int64(n)
		s.OnContent(n)
	}
	return nil
}

// endEarly ends a content after an error of reading.
func (s *Stream) endEarly(readErr error) error {
	reason := ""
	if !errors.Is(readErr, io.EOF) {
		reason = cause(readErr).Error()
	}
	_, err := s.out.Write(make([]byte, lengthBytes))
	return cmp.Or(err, s.Encode(reason))
}

// open opens a file to be sent. Its header has the version at this time, so a change during the transfer is a later edit.
func (t *Tree) open(part Part) (*os.File, header, error) {
	f, err := os.OpenFile(t.name(part.Path), os.O_RDONLY|noWait, 0)
	if err != nil {
		return nil, header{}, err
	}
	fileversion.AwaitSettled(f) // a file that keeps changing gets another mark anyway
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, header{}, errors.Join(err, f.Close())
	}
	h := header{Mode: info.Mode().Perm()}
	if h.Source, _ = statOf(f.Name(), info); h.Source == part.Source { // only a link has an error
		if sum, err := hashPrefix(f, part.Offset); err == nil { // otherwise sending reports it
			h.Offset, h.Skipped = part.Offset, sum.Sum128()
		}
	}
	if runtime.GOOS == "windows" { // it has no permission to execute
		var head [4]byte
		n, _ := f.ReadAt(head[:], 0) // the file may be shorter
		if h.Mode = 0o666; scriptscan.IsExecutable(head[:n]) {
			h.Mode = 0o777
		}
	}
	return f, h, nil
}

// Arrival is a file that was transferred: its versions on the other side and on this one.
type Arrival struct {
	Source, Written Stat
	Digest          Digest

	staged string // the complete file, until it gets its name
}

// Receipt writes a file beside its name. [Tree.Commit] or a [Delivery] must follow.
type Receipt func() (Arrival, error)

func failedReceipt(err error) Receipt {
	return func() (Arrival, error) { return Arrival{}, err }
}

// Receive reads a file from a stream. expected is what it will replace. A small one is written only by its receipt, which
// may be called concurrently with others. The stream stays usable after a [PathError] and [ErrVanished], which only receipts return.
func (t *Tree) Receive(s *Stream, p string, expected Stat) (Receipt, error) {
	var h header
	switch err := s.Decode(&h); {
	case err != nil:
		return nil, err
	case h.Failure != "":
		return failedReceipt(&PathError{p, h.Failure}), nil
	case h.Source.Kind != File:
		return failedReceipt(ErrVanished), nil
	}
	fill := func(w io.Writer) error { return s.copyContent(w, p, h) }
	if err := failure(p, t.prepare(p)); err != nil {
		return failedReceipt(err), skipAfter(err, fill)
	}
	if size := h.Source.Size; h.Offset == 0 && size >= 0 && size <= bufferBytes && expected.Kind != Dir {
		content := bytes.NewBuffer(make([]byte, 0, size))
		if err := fill(content); err != nil {
			return failedReceipt(err), unlessRecoverable(err)
		}
		return func() (Arrival, error) {
			return t.write(p, h, func(w io.Writer) error {
				_, err := content.WriteTo(w)
				return err
			})
		}, nil
	}
	arrival, err := t.write(p, h, fill)
	if unlessRecoverable(err) != nil {
		return nil, err
	}
	return func() (Arrival, error) { return arrival, err }, nil
}

// Fetch is Receive with its receipt.
func (t *Tree) Fetch(s *Stream, p string, expected Stat) (Arrival, error) {
	receipt, err := t.Receive(s, p, expected)
	if err != nil {
		return Arrival{}, err
	}
	return receipt()
}

// Skip reads a file from a stream, and drops it.
func (s *Stream) Skip() error {
	var h header
	if err := s.Decode(&h); err != nil || h.Source.Kind != File {
		return err
	}
	return unlessRecoverable(s.copyContent(io.Discard, "", h))
}

// unlessRecoverable returns an error unless it concerns only one file, so that the transfer continues.
func unlessRecoverable(err error) error {
	if _, isPath := errors.AsType[*PathError](err); isPath || errors.Is(err, ErrVanished) {
		return nil
	}
	return err
}

// EndsTransfer reports whether a stream is unusable after an error of [Tree.Fetch].
func EndsTransfer(err error) bool { return unlessRecoverable(err) != nil }

// skipAfter reads a content that an error keeps from being written. It returns the errors that end the transfer.
func skipAfter(err error, fill func(io.Writer) error) error {
	if unlessRecoverable(err) != nil {
		return err
	}
	return unlessRecoverable(fill(io.Discard))
}

// write fills the partial file of a path. After an error, it stays only if the stream has broken, for the next transfer to continue it.
func (t *Tree) write(p string, h header, fill func(io.Writer) error) (a Arrival, err error) {
	partial := t.name(partialPath(p, h.Source))
	f, sum, err := openPartial(partial, h)
	if err != nil {
		err = failure(p, err)
		return a, cmp.Or(skipAfter(err, fill), err)
	}
	err = cmp.Or(fill(io.MultiWriter(io.NewOffsetWriter(f, h.Offset), sum)), f.Close())
	switch _, isOwn := errors.AsType[*fs.PathError](err); {
	case err == nil:
		a = Arrival{Source: h.Source, Digest: sum.Sum128(), staged: partial}
		a.Written, err = finish(partial, h)
		err = failure(p, err)
	case isOwn:
		err = writeError(p, err)
	case unlessRecoverable(err) != nil:
		return a, err
	}
	if err != nil {
		_ = os.Remove(partial) // otherwise the next transfer does
	}
	return a, err
}

// openPartial also returns a hash of what has arrived earlier. It removes that unless the other side's file begins with it.
func openPartial(partial string, h header) (*os.File, *xxh3.Hasher, error) {
	f, err := os.OpenFile(partial, os.O_RDWR|os.O_CREATE|noWait, h.Mode.Perm()|0o600)
	if err != nil {
		return nil, nil, err
	}
	sum, err := hashPrefix(f, h.Offset)
	if h.Offset != 0 && (err != nil || h.Offset < 0 || sum.Sum128() != h.Skipped) {
		_, _ = f.Close(), os.Remove(partial) // otherwise the next transfer does
		return nil, nil, errors.New("it has changed since a part of it arrived, so the next command transfers it again")
	}
	return f, sum, nil
}

// copyContent copies the content that follows the header of a path.
func (s *Stream) copyContent(w io.Writer, p string, h header) error {
	for left := h.Source.Size - h.Offset; left > 0; {
		prefix, err := s.in.Peek(lengthBytes)
		if err != nil {
			return err
		}
		length := int64(binary.BigEndian.Uint32(prefix))
		_, _ = s.in.Discard(lengthBytes) // these bytes are buffered
		if length == 0 {
			return s.readEarlyEnd(p)
		}
		if length > left {
			return errors.New("the other side has sent more than the size of a file")
		}
		if err := s.copyPiece(w, length); err != nil {
			return err
		}
		left -= length
	}
	return nil
}

func (s *Stream) copyPiece(w io.Writer, left int64) error {
	for left > 0 {
		if _, err := s.in.Peek(1); err != nil {
			return err
		}
		piece, _ := s.in.Peek(int(min(left, int64(s.in.Buffered())))) // these bytes are buffered
		if _, err := w.Write(piece); err != nil {
			return err
		}
		n, _ := s.in.Discard(len(piece))
		left -= int64(n)
		s.OnContent(n)
	}
	return nil
}

func (s *Stream) readEarlyEnd(p string) error {
	var reason string
	if err := s.Decode(&reason); err != nil {
		return err
	}
	if reason == "" {
		return ErrVanished
	}
	return &PathError{p, reason}
}

// finish gives a complete file its time and its mode, and returns its version. After a rename, it might have been edited.
func finish(partial string, h header) (Stat, error) {
	_ = os.Chtimes(partial, time.Time{}, time.Unix(0, h.Source.Time)) // some shares let only their owner set it
	written, err := lstat(partial)
	if err == nil && h.Mode&ownerWrite == 0 && runtime.GOOS != "windows" && os.Chmod(partial, written.Mode&^ownerWrite) == nil {
		return lstat(partial) // Windows could not replace such a file
	}
	return written, err
}

// Commit puts a file in the place of an expected version, in the mirror. The user's side has a [Delivery].
func (t *Tree) Commit(p string, a *Arrival, expected Stat) error {
	err := t.clear(p, expected, File)
	if err == nil {
		err = os.Rename(a.staged, t.name(p))
	}
	if err != nil {
		a.Discard()
		return failure(p, err)
	}
	t.noteRename(p, a)
	return nil
}

// noteRename updates the version of a file, since a rename sets the change time.
func (t *Tree) noteRename(p string, a *Arrival) {
	if renamed, _ := lstat(t.name(p)); isAlike(renamed, a.Written) {
		a.Written = renamed
	}
}

// Discard removes the staged copy of a file that has not got its name. The other side still has the file.
func (a *Arrival) Discard() {
	if a.staged != "" {
		_ = os.Remove(a.staged)
	}
}
