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

	pending Manifest // a zero record is a removal
	since   time.Time
}

// Read returns the manifest, up to the first damaged frame. It rewrites a log that is damaged or long, so nobody else may
// write meanwhile.
func (l *Log) Read() (Manifest, error) {
	data, err := os.ReadFile(l.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	m, frames, isWhole := decodeLog(data)
	if isWhole && frames <= len(m)/maxFrameRecords+maxExtraFrames {
		return m, nil
	}
	data = nil
	for paths := range slices.Chunk(slices.Collect(maps.Keys(m)), maxFrameRecords) {
		records := Manifest{}
		for _, p := range paths {
			records[p] = m[p]
		}
		data = appendFrame(data, records)
	}
	if err := os.WriteFile(l.Path+".new", data, 0o600); err != nil {
		return nil, err
	}
	return m, os.Rename(l.Path+".new", l.Path)
}

func decodeLog(data []byte) (m Manifest, frames int, isWhole bool) {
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
	return m, frames, len(data) == 0
}

func appendFrame(data []byte, records Manifest) []byte {
	var content bytes.Buffer
	_ = gob.NewEncoder(&content).Encode(records) // strings and numbers
	data = binary.BigEndian.AppendUint32(data, uint32(content.Len()))
	data = binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(content.Bytes()))
	return append(data, content.Bytes()...)
}

// Set stores a record soon, at the latest in Flush.
func (l *Log) Set(p string, r Record) error {
	if l.pending == nil {
		l.pending, l.since = Manifest{}, time.Now()
	}
	l.pending[p] = r
	if len(l.pending) < maxFrameRecords && time.Since(l.since) < maxFrameDelay {
		return nil
	}
	return l.Flush()
}

// Flush stores the pending records. It opens the file each time, because another login may have replaced it.
func (l *Log) Flush() error {
	if l.pending == nil {
		return nil
	}
	f, err := os.OpenFile(l.Path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(appendFrame(nil, l.pending))
	l.pending = nil
	return errors.Join(err, f.Close())
}
