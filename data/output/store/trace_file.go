package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"sync"
)

const (
	tracesName = "traces"
	// An entry of that file has four little-endian uint32 before its trace: the crc32c of all that follows, the length of the trace, the
	// partition and the attempt.
	traceHeaderLen = 16
	// maxTraceBytes is far more than a driver sends. It bounds what a corrupt length can allocate.
	maxTraceBytes = 64 << 20
)

// traceFile has the traces of a run's attempts. They are not in the records, because earlier versions would take such a record for a
// corrupt one, and a client must be able to go back. The file ends at its first invalid entry.
type traceFile struct {
	path string

	mu       sync.Mutex
	offsets  map[Key]int64 // nil while the file is closed
	f        *os.File      // nil also if it does not exist
	size     int64         // of the valid entries
	unsynced bool
}

// open reads the positions of the entries, unless they are known. The caller holds t.mu.
func (t *traceFile) open() error {
	if t.offsets != nil {
		return nil
	}
	f, err := os.OpenFile(t.path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		t.offsets, t.size = map[Key]int64{}, 0
		return nil
	}
	if err != nil {
		return err
	}
	offsets, size := map[Key]int64{}, int64(0)
	for r := bufio.NewReader(f); ; {
		key, trace, err := readTraceEntry(r)
		if errors.Is(err, errPayload) {
			break
		}
		if err != nil {
			f.Close()
			return err
		}
		offsets[key] = size
		size += int64(traceHeaderLen + len(trace))
	}
	t.f, t.offsets, t.size = f, offsets, size
	return nil
}

// readTraceEntry returns errPayload if no valid entry follows.
func readTraceEntry(r io.Reader) (Key, []byte, error) {
	le := binary.LittleEndian
	var header [traceHeaderLen]byte
	var trace []byte
	_, err := io.ReadFull(r, header[:])
	if length := le.Uint32(header[4:]); err == nil && length <= maxTraceBytes {
		trace = make([]byte, length)
		_, err = io.ReadFull(r, trace)
	}
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return Key{}, nil, err
	}
	sum := crc32.Update(crc32.Checksum(header[4:], castagnoli), castagnoli, trace)
	if err != nil || len(trace) == 0 || sum != le.Uint32(header[:]) {
		return Key{}, nil, errPayload
	}
	return Key{Partition: int(le.Uint32(header[8:])), Attempt: le.Uint32(header[12:])}, trace, nil
}

func appendTraceEntry(b []byte, k Key, trace []byte) []byte {
	le, start := binary.LittleEndian, len(b)
	for _, v := range [...]uint32{0, uint32(len(trace)), uint32(k.Partition), k.Attempt} {
		b = le.AppendUint32(b, v)
	}
	b = append(b, trace...)
	le.PutUint32(b[start:], crc32.Checksum(b[start+4:], castagnoli))
	return b
}

// write appends the traces of a batch, whose bytes are in buf. It reports whether it has created the file. After an error it may be called
// again with the same batch.
func (t *traceFile) write(batch []pendingRecord, buf []byte) (created bool, err error) {
	var out []byte
	added := map[Key]int{}
	for _, p := range batch {
		if _, repeated := added[p.key]; p.traceLen > 0 && !p.skip && !repeated {
			added[p.key] = len(out)
			out = appendTraceEntry(out, p.key, buf[p.off+p.len:][:p.traceLen])
		}
	}
	if len(out) == 0 {
		return false, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.open(); err != nil {
		return false, err
	}
	if t.f == nil {
		if t.f, err = os.OpenFile(t.path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
			return false, err
		}
		created = true
	}
	if _, err := t.f.WriteAt(out, t.size); err != nil {
		return created, err
	}
	for key, offset := range added {
		t.offsets[key] = t.size + int64(offset)
	}
	t.size += int64(len(out))
	t.unsynced = true
	return created, nil
}

// sync calls fsync if traces have been written since the last call.
func (t *traceFile) sync(fsync func(*os.File) error) error {
	t.mu.Lock()
	f, unsynced := t.f, t.unsynced
	t.unsynced = false
	t.mu.Unlock()
	if !unsynced || f == nil {
		return nil
	}
	return fsync(f)
}

// read returns the trace of an attempt, or nil if it has none.
func (t *traceFile) read(k Key) ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.open(); err != nil {
		return nil, err
	}
	offset, found := t.offsets[k]
	if !found {
		return nil, nil
	}
	_, trace, err := readTraceEntry(io.NewSectionReader(t.f, offset, t.size-offset))
	return trace, err
}

func (t *traceFile) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.f != nil {
		t.f.Close()
	}
	t.f, t.offsets = nil, nil
}
