package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// The underlying store does not detect a flipped byte, so entries and values get checksums here. The checksum of an entry is in its
// Extensions field, which is otherwise unused: a format byte and a CRC-32C of all other fields.
const (
	checksumFormat = 1
	checksumSize   = 5
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// store holds entries and votes. It is raft-boltdb's store, or raft's own in memory.
type store interface {
	raft.LogStore
	raft.StableStore
}

// checkedStore adds and verifies checksums, counts bytes, and distinguishes a full disk from a broken one. raft calls
// it from several goroutines.
type checkedStore struct {
	base            store
	name            string // name of the file, for errors
	fatal           func(error)
	temporary       bool                     // a full disk is fatal too: no operator watches it, and a command waits for it
	onConfiguration func(raft.Configuration) // if set, called with each configuration that is appended

	mu        sync.Mutex
	sizes     sizeIndex
	fullSince time.Time // when appending began to fail for lack of space; zero if it works
}

// fullFor returns how long the disk has had no space for entries.
func (s *checkedStore) fullFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fullSince.IsZero() {
		return 0
	}
	return time.Since(s.fullSince)
}

func entryChecksum(l *raft.Log) [checksumSize]byte {
	var fixed [8 + 8 + 1 + 8]byte
	binary.BigEndian.PutUint64(fixed[0:], l.Index)
	binary.BigEndian.PutUint64(fixed[8:], l.Term)
	fixed[16] = byte(l.Type)
	if !l.AppendedAt.IsZero() {
		binary.BigEndian.PutUint64(fixed[17:], uint64(l.AppendedAt.UnixNano()))
	}
	crc := crc32.Update(0, castagnoli, fixed[:])
	crc = crc32.Update(crc, castagnoli, l.Data)
	sum := [checksumSize]byte{checksumFormat}
	binary.BigEndian.PutUint32(sum[1:], crc)
	return sum
}

// FirstIndex returns the index of the oldest entry, or 0 if there is none.
func (s *checkedStore) FirstIndex() (uint64, error) { return s.base.FirstIndex() }

// LastIndex returns the index of the latest entry, or 0 if there is none.
func (s *checkedStore) LastIndex() (uint64, error) { return s.base.LastIndex() }

// GetLog reads an entry and verifies its checksum.
func (s *checkedStore) GetLog(index uint64, l *raft.Log) error {
	if err := s.base.GetLog(index, l); errors.Is(err, raft.ErrLogNotFound) {
		return err
	} else if err != nil {
		return corruptionError(s.name, fmt.Sprintf("entry %d", index), err)
	}
	ext := l.Extensions
	l.Extensions = nil
	if l.Index != index || len(ext) != checksumSize || [checksumSize]byte(ext) != entryChecksum(l) {
		return corruptionError(s.name, fmt.Sprintf("entry %d", index), errChecksum)
	}
	return nil
}

// StoreLog appends one entry.
func (s *checkedStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries, which are durable when it returns. It does not modify logs, because raft's cache keeps
// them.
func (s *checkedStore) StoreLogs(logs []*raft.Log) error {
	checksummed := make([]*raft.Log, len(logs))
	copies := make([]raft.Log, len(logs))
	sums := make([][checksumSize]byte, len(logs))
	for i, l := range logs {
		if len(l.Extensions) != 0 {
			return fmt.Errorf("append entry %d to %s: it has unknown extensions", l.Index, s.name)
		}
		copies[i], sums[i] = *l, entryChecksum(l)
		copies[i].Extensions = sums[i][:]
		checksummed[i] = &copies[i]
	}
	if err := s.base.StoreLogs(checksummed); err != nil {
		s.mu.Lock()
		if s.fullSince.IsZero() {
			s.fullSince = time.Now()
		}
		s.mu.Unlock()
		return s.writeError("append entries", err)
	}
	s.mu.Lock()
	s.fullSince = time.Time{}
	for _, l := range logs {
		s.sizes.append(l.Index, entryBytes(l))
	}
	s.mu.Unlock()
	for _, l := range logs {
		if l.Type == raft.LogConfiguration && s.onConfiguration != nil {
			s.onConfiguration(raft.DecodeConfiguration(l.Data))
		}
	}
	return nil
}

// DeleteRange removes the entries min to max, which must be at one end of the log.
func (s *checkedStore) DeleteRange(minIndex, maxIndex uint64) error {
	if err := s.base.DeleteRange(minIndex, maxIndex); err != nil {
		return s.writeError("delete entries", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sizes.delete(minIndex, maxIndex)
	return nil
}

// writeError returns an error from which raft recovers if the disk is full. Any other error is fatal: after a failed sync it is unknown
// which data is durable.
func (s *checkedStore) writeError(step string, err error) error {
	err = fmt.Errorf("%s to %s: %w", step, s.name, err)
	full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	if !full || s.temporary {
		s.fatal(err)
	}
	return err
}

// Set stores a value with its checksum.
func (s *checkedStore) Set(key, value []byte) error {
	crc := crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
	checksummed := binary.BigEndian.AppendUint32(append([]byte{checksumFormat}, value...), crc)
	if err := s.base.Set(key, checksummed); err != nil {
		return s.writeError("store "+string(key), err)
	}
	return nil
}

// Get reads a value and verifies its checksum. For a missing value it returns the error "not found", which raft recognizes by its message.
func (s *checkedStore) Get(key []byte) ([]byte, error) {
	b, err := s.base.Get(key)
	if err != nil {
		return nil, err
	}
	if len(b) < checksumSize || b[0] != checksumFormat {
		return nil, corruptionError(s.name, fmt.Sprintf("value %q", key), errChecksum)
	}
	value := b[1 : len(b)-4]
	if crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, corruptionError(s.name, fmt.Sprintf("value %q", key), errChecksum)
	}
	return value, nil
}

// SetUint64 stores a number with its checksum.
func (s *checkedStore) SetUint64(key []byte, v uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, v))
}

// GetUint64 reads a number and verifies its checksum.
func (s *checkedStore) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, corruptionError(s.name, fmt.Sprintf("value %q", key), errChecksum)
	}
	return binary.BigEndian.Uint64(b), nil
}

// Close closes the underlying store, if it has a Close method.
func (s *checkedStore) Close() error {
	if c, ok := s.base.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// scan reads the whole log once and verifies that every entry exists and matches its checksum. Entries may be missing
// only up to covered, the end of the latest snapshot: after a restore the log begins with a gap. It returns the latest
// configuration in the log, if any, and records the sizes of the entries.
func (s *checkedStore) scan(covered uint64) (*raft.Configuration, error) {
	for _, key := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		if _, err := s.Get([]byte(key)); err != nil && !isKeyNotFound(err) {
			return nil, err
		}
	}
	first, err := s.FirstIndex()
	if err != nil {
		return nil, corruptionError(s.name, "the first entry", err)
	}
	last, err := s.LastIndex()
	if err != nil {
		return nil, corruptionError(s.name, "the last entry", err)
	}
	var newest *raft.Configuration
	for i := first; i != 0 && i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); errors.Is(err, raft.ErrLogNotFound) {
			if i <= covered {
				continue
			}
			return nil, corruptionError(s.name, fmt.Sprintf("entry %d", i), errors.New("it is missing"))
		} else if err != nil {
			return nil, err
		}
		s.sizes.append(i, entryBytes(&l))
		if l.Type == raft.LogConfiguration && i > covered { // the snapshot has the earlier ones
			c := raft.DecodeConfiguration(l.Data)
			newest = &c
		}
	}
	return newest, nil
}

// isKeyNotFound recognizes a missing key by its message, as raft does: raft's store in memory has no sentinel error.
func isKeyNotFound(err error) bool { return err.Error() == "not found" }

// scanGuarded calls scan and turns a panic of the underlying store into an error.
func (s *checkedStore) scanGuarded(covered uint64) (c *raft.Configuration, err error) {
	defer func() {
		if r := recover(); r != nil {
			c, err = nil, corruptionError(s.name, "the file", fmt.Errorf("%v", r))
		}
	}()
	return s.scan(covered)
}

func entryBytes(l *raft.Log) int64 { return int64(len(l.Data)) + entryOverhead }

// bytesSince returns the size in bytes of the entries after index.
func (s *checkedStore) bytesSince(index uint64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sizes.bytesSince(index)
}

// countWithin returns how many of the latest entries fit into limit bytes.
func (s *checkedStore) countWithin(limit int64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sizes.countWithin(limit)
}
