package mirror

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/durable"
)

const (
	// frameHeaderBytes hold the length of a frame's content and its CRC-32, big-endian.
	frameHeaderBytes = 8
	// maxFrameRecords and maxFrameDelay bound what a killed process has not stored. A path without its record is only compared again.
	maxFrameRecords = 4096
	maxFrameDelay   = time.Second
	// maxExtraFrames is how many more frames than necessary a log may have.
	maxExtraFrames = 16
)

// Log is the file of a manifest: a sequence of frames, each with records in the encoding of gob. Later records replace earlier ones.
type Log struct {
	Path string
	// OnFull, if set, is called when the disk is full, and reports whether it has freed some space.
	OnFull func() bool

	pending   Manifest // a zero record is a removal
	since     time.Time
	hasFailed bool // only Flush tries again
}

// Read returns the manifest, up to the first damaged frame. It cuts off the damage and rewrites a long log, so nobody else may
// write meanwhile.
func (l *Log) Read() (Manifest, error) {
	data, err := os.ReadFile(l.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	m, frames, damaged := decodeLog(data)
	if damaged > 0 {
		if err := os.Truncate(l.Path, int64(len(data)-damaged)); err != nil {
			return nil, err
		}
	}
	if frames > len(m)/maxFrameRecords+maxExtraFrames {
		_ = l.rewrite(m) // the disk may be full
	}
	return m, nil
}

func (l *Log) rewrite(m Manifest) error {
	var data []byte
	for paths := range slices.Chunk(slices.Collect(maps.Keys(m)), maxFrameRecords) {
		records := Manifest{}
		for _, p := range paths {
			records[p] = m[p]
		}
		data = appendFrame(data, records)
	}
	return durable.Replace(l.Path, data)
}

// decodeLog also returns how many bytes follow the last whole frame.
func decodeLog(data []byte) (m Manifest, frames, damaged int) {
	m = Manifest{}
	for ; len(data) >= frameHeaderBytes; frames++ {
		size, sum, rest := binary.BigEndian.Uint32(data), binary.BigEndian.Uint32(data[4:]), data[frameHeaderBytes:]
		var records Manifest
		if uint64(size) > uint64(len(rest)) || crc32.ChecksumIEEE(rest[:size]) != sum ||
			gob.NewDecoder(bytes.NewReader(rest[:size])).Decode(&records) != nil {
			break
		}
		for p, r := range records {
			m.Set(p, r)
		}
		data = rest[size:]
	}
	return m, frames, len(data)
}

func appendFrame(data []byte, records Manifest) []byte {
	var content bytes.Buffer
	_ = gob.NewEncoder(&content).Encode(records) // strings and numbers
	data = binary.BigEndian.AppendUint32(data, uint32(content.Len()))
	data = binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(content.Bytes()))
	return append(data, content.Bytes()...)
}

// Set stores a record soon, at the latest in Flush.
func (l *Log) Set(p string, r Record) {
	if l.pending == nil {
		l.pending, l.since = Manifest{}, time.Now()
	}
	l.pending[p] = r
	if l.hasFailed || len(l.pending) < maxFrameRecords && time.Since(l.since) < maxFrameDelay {
		return
	}
	l.hasFailed = l.Flush() != nil
}

// Flush stores the pending records, which stay pending after an error.
func (l *Log) Flush() error {
	if l.pending == nil {
		return nil
	}
	frame := appendFrame(nil, l.pending)
	err := l.append(frame)
	if IsFull(err) && l.OnFull != nil && l.OnFull() {
		err = l.append(frame)
	}
	if err == nil {
		l.pending = nil
	}
	return err
}

// append writes a frame whole or not at all. It opens the file each time, because another login may have replaced it.
func (l *Log) append(frame []byte) error {
	f, err := os.OpenFile(l.Path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	return durable.AppendAndClose(f, frame)
}
