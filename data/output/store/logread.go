package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/sheaf"
)

// Piece is a contiguous part of a log.
type Piece struct {
	Offset  int64  // of Data, from the start of the task's output
	Data    []byte // valid until the next call
	Dropped int64  // bytes between the requested offset and Data that are no longer stored
}

// LogReader reads a log. It is not safe for concurrent use.
type LogReader struct {
	ctx      context.Context
	follow   bool
	live     *Logs // the log of a running attempt, or nil
	finished finishedLog
	index    int
	pos      int64
	buf      []byte

	want        *logPart // set for a long log, which is verified during a sequential read
	verified    int64    // end of the verified data
	crc         uint32
	checksumErr error // the error if the checksum does not match
}

// finishedLog is a log that no longer changes.
type finishedLog interface {
	readAt(off int64, b []byte) (from int64, n int, err error)
	// bounds returns the end of the head, the start of the tail, and the end of the log.
	bounds() (cut, tail, end int64)
}

// inlineLog is a log stored in its record.
type inlineLog struct{ logPart }

func (l inlineLog) readAt(off int64, b []byte) (int64, int, error) {
	if off < l.head {
		return off, copy(b, l.inline[off:l.head]), nil
	}
	off = max(off, l.head+l.dropped)
	return off, copy(b, l.inline[min(off-l.dropped, int64(len(l.inline))):]), nil
}

func (l inlineLog) bounds() (cut, tail, end int64) { return l.head, l.head + l.dropped, l.size }

// OpenLog opens a log for reading, also that of a running attempt; attempt 0 is the latest known one. With follow,
// reads wait for more data until the attempt or ctx is done.
func (r *Run) OpenLog(ctx context.Context, partition int, attempt uint32, stderr, follow bool) (*LogReader, error) {
	lr := &LogReader{ctx: ctx, follow: follow, index: streamIndex(stderr)}
	if lr.live = r.running(partition, attempt); lr.live != nil {
		return lr, nil
	}
	e, err := r.entry(partition)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	rd := r.reader()
	defer rd.close()
	var part logPart
	var k Key
	err = r.find(rd, e, Key{partition, attempt}, func(d *decodedRecord) {
		part = [2]logPart{d.stdout, d.stderr}[lr.index]
		part.inline = bytes.Clone(part.inline)
		k = Key{partition, d.rec.Attempt}
	})
	if err != nil {
		return nil, err
	}
	if !part.file {
		lr.finished = inlineLog{part}
		return lr, nil
	}
	g, err := r.openLogFile(k, lr.index, part)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", r.observe(err))
	}
	lr.finished = g
	if part.size-part.dropped > maxVerifyOnOpen {
		lr.want, lr.checksumErr = &part, &Corruption{File: g.f.Name(), Offset: ringHeaderLen, Reason: "the log fails its checksum"}
	}
	return lr, nil
}

// running returns the logs of an attempt that is running or whose record is not durable yet.
func (r *Run) running(partition int, attempt uint32) *Logs {
	r.mu.Lock()
	defer r.mu.Unlock()
	var found *Logs
	if attempt > 0 {
		found = r.live[Key{partition, attempt}]
	} else {
		for k, l := range r.live { // one for each running attempt
			if k.Partition == partition && (found == nil || k.Attempt > found.key.Attempt) {
				found = l
			}
		}
	}
	if found != nil {
		found.mu.Lock()
		found.readers++
		found.mu.Unlock()
	}
	return found
}

// maxVerifyOnOpen is the longest log, in bytes, that is verified before any of it is returned. A longer log is verified during a
// sequential read; partial reads of it are not verified.
const maxVerifyOnOpen = MaxStderr

// openLogFile opens a finished log, and verifies it unless it is too long.
func (r *Run) openLogFile(k Key, i int, part logPart) (*ring, error) {
	name := r.logName(k, i)
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) && r.logsMoved.Load() {
		return nil, sheaf.Unavailable.New("the log has moved to another node").WithHint(sheaf.HintTryAgain)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &Corruption{File: name, Reason: "the log is gone"}
	}
	if err != nil {
		return nil, err
	}
	g, err := openRing(f)
	var crc uint32
	if err == nil {
		if g.end != part.size || g.dropped() != part.dropped {
			err = &Corruption{File: name, Offset: ringHeaderLen, Reason: fmt.Sprintf("the log has %d bytes of %d", g.end, part.size)}
		} else if part.size-part.dropped > maxVerifyOnOpen {
			return &g, nil
		} else if err = g.each(0, func(b []byte) { crc = crc32.Update(crc, castagnoli, b) }); err == nil && crc != part.crc {
			err = &Corruption{File: name, Offset: ringHeaderLen, Reason: "the log fails its checksum"}
		}
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return &g, nil
}

// SeekTo sets the offset of the next piece, from the start of the task's output. An offset in the dropped part moves
// to its end.
func (r *LogReader) SeekTo(offset int64) { r.pos = max(0, offset) }

// read reads from off on, and returns where the data begins.
func (r *LogReader) read(off int64, b []byte) (from int64, n int, err error) {
	if r.live == nil {
		return r.finished.readAt(off, b)
	}
	r.live.mu.Lock()
	defer r.live.mu.Unlock()
	return r.live.rings[r.index].readAt(off, b)
}

// SeekLines moves to the last n lines that are stored. It reads backward, and little more than these lines.
func (r *LogReader) SeekLines(n int) error {
	if r.buf == nil {
		r.buf = make([]byte, pieceLen)
	}
	cut, tail, end := r.bounds()
	r.pos = end
	if n <= 0 {
		return nil
	}
	for pos := end; pos > 0; {
		first := int64(0)
		switch {
		case pos == tail:
			pos = cut // skip the dropped part
		case pos > tail:
			first = tail
		}
		first = max(first, pos-pieceLen)
		from, data, err := r.readRange(first, pos)
		if err != nil {
			return err
		}
		for i := len(data) - 1; i >= 0; i-- {
			if data[i] != '\n' || from+int64(i) == end-1 {
				continue
			}
			n--
			if n == 0 {
				r.pos = from + int64(i) + 1
				return nil
			}
		}
		pos = first
	}
	r.pos = 0
	return nil
}

// readRange reads the stored data from first up to end, which must not be longer than a piece. It returns where the data
// begins.
func (r *LogReader) readRange(first, end int64) (from int64, data []byte, err error) {
	from, data = first, r.buf[:0]
	for off := first; off < end; {
		pos, n, err := r.read(off, r.buf[len(data):end-first])
		if err != nil {
			return 0, nil, fmt.Errorf("read log: %w", err)
		}
		if pos != off { // the task wrote more, which replaced some of this data
			return pos, nil, nil
		}
		if n == 0 {
			break
		}
		data, off = r.buf[:len(data)+n], off+int64(n)
	}
	return from, data, nil
}

func (r *LogReader) bounds() (cut, tail, end int64) {
	if r.live == nil {
		return r.finished.bounds()
	}
	r.live.mu.Lock()
	defer r.live.mu.Unlock()
	return r.live.rings[r.index].bounds()
}

// Next returns the next piece, at most 64 KiB. At the end it returns io.EOF; with follow, it waits there until the
// attempt has ended.
func (r *LogReader) Next() (Piece, error) {
	if r.buf == nil {
		r.buf = make([]byte, pieceLen)
	}
	for {
		from, n, err := r.read(r.pos, r.buf)
		if err != nil {
			return Piece{}, fmt.Errorf("read log: %w", err)
		}
		if n == 0 && from > r.pos {
			r.pos = from // skip from the end of the head to the tail
			continue
		}
		if n > 0 {
			p := Piece{Offset: from, Data: r.buf[:n], Dropped: from - r.pos}
			r.check(p)
			r.pos = from + int64(n)
			return p, nil
		}
		if r.want != nil && r.verified == r.want.size && r.crc != r.want.crc {
			return Piece{}, fmt.Errorf("read log: %w", r.checksumErr)
		}
		more, err := r.wait()
		if err != nil {
			return Piece{}, err
		}
		if !more {
			return Piece{}, io.EOF
		}
	}
}

// check updates the checksum if the piece continues the previous ones.
func (r *LogReader) check(p Piece) {
	if r.want != nil && r.verified == p.Offset-p.Dropped {
		r.crc = crc32.Update(r.crc, castagnoli, p.Data)
		r.verified = p.Offset + int64(len(p.Data))
	}
}

// wait reports whether there may be more to read.
func (r *LogReader) wait() (bool, error) {
	if r.live == nil {
		return false, nil
	}
	l := r.live
	l.mu.Lock()
	if l.rings[r.index].end > r.pos {
		l.mu.Unlock()
		return true, nil
	}
	if l.ended || !r.follow {
		l.mu.Unlock()
		return false, nil
	}
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	changed := l.changed
	l.mu.Unlock()
	select {
	case <-changed:
		return true, nil
	case <-r.ctx.Done():
		return false, r.ctx.Err()
	}
}

// Close closes the log.
func (r *LogReader) Close() error {
	if l := r.live; l != nil {
		r.live, r.finished = nil, inlineLog{}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.readers--
		l.closeIfDone()
		return nil
	}
	if g, ok := r.finished.(*ring); ok {
		r.finished = inlineLog{}
		return g.f.Close()
	}
	return nil
}
