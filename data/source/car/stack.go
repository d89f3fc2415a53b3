package car

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/internal/tempfile"
)

const (
	// maxStackMemory is how many bytes of names in open directories are held in memory: some 40,000 names.
	maxStackMemory = 4 << 20
	// maxName is the longest name accepted when reading back, in bytes: longer than any file system allows.
	maxName = 64 << 10
)

// entry is a name in a directory.
type entry struct {
	name string
	cid  cid.Cid
	size uint64 // total size of its blocks and all blocks below
}

func (e entry) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(e.name)))
	b = append(b, e.name...)
	b = binary.AppendUvarint(b, e.size)
	b = binary.AppendUvarint(b, uint64(e.cid.ByteLen()))
	return append(b, e.cid.Bytes()...)
}

func readEntry(r *bufio.Reader) (e entry, err error) {
	readBytes := func() []byte {
		var n uint64
		if n, err = binary.ReadUvarint(r); err != nil {
			return nil
		}
		if n > maxName {
			err = fmt.Errorf("a name of %d bytes", n)
			return nil
		}
		b := make([]byte, n)
		if _, err = io.ReadFull(r, b); err != nil {
			return nil
		}
		return b
	}
	name := readBytes()
	if err != nil {
		return e, err // io.EOF at the end
	}
	e.name = string(name)
	if e.size, err = binary.ReadUvarint(r); err == nil {
		if c := readBytes(); err == nil {
			e.cid, err = cid.Cast(c)
		}
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return e, err
}

// stack holds the names in open directories. A directory is closed before its parent, so the last names pushed are
// the first to go. The stack keeps a bounded part in memory and the rest in a file.
type stack struct {
	dir     string
	file    *os.File
	spilled int64  // bytes in the file
	mem     []byte // the entries above those in the file
}

// newStack returns a stack that spills to an unlinked file in dir.
func newStack(dir string) (*stack, error) {
	f, err := tempfile.Create(dir)
	return &stack{dir: dir, file: f}, err
}

func (s *stack) end() int64 { return s.spilled + int64(len(s.mem)) }

func (s *stack) push(e entry) error {
	s.mem = e.append(s.mem)
	if len(s.mem) < maxStackMemory {
		return nil
	}
	if _, err := s.file.WriteAt(s.mem, s.spilled); err != nil {
		return fmt.Errorf("spool names for a CAR: %w", err)
	}
	s.spilled, s.mem = s.end(), s.mem[:0]
	return nil
}

// each yields the entries pushed since position start.
func (s *stack) each(start int64, yield func(entry) error) error {
	var r io.Reader = bytes.NewReader(s.mem[max(0, start-s.spilled):])
	if start < s.spilled {
		r = io.MultiReader(io.NewSectionReader(s.file, start, s.spilled-start), r)
	}
	b := bufio.NewReader(r)
	for {
		e, err := readEntry(b)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the names for a CAR: %w", err)
		}
		if err := yield(e); err != nil {
			return err
		}
	}
}

// entriesSince returns the entries pushed since position start.
func (s *stack) entriesSince(start int64) (all []entry, err error) {
	err = s.each(start, func(e entry) error {
		all = append(all, e)
		return nil
	})
	return all, err
}

// pop removes the entries pushed since position start.
func (s *stack) pop(start int64) error {
	if start >= s.spilled {
		s.mem = s.mem[:start-s.spilled]
		return nil
	}
	s.spilled, s.mem = start, s.mem[:0]
	return s.file.Truncate(start)
}

func (s *stack) close() error { return s.file.Close() }
