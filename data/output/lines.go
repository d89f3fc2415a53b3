package output

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxHeld is the longest manifest line kept in memory as a whole, in bytes: some four hundred parts.
	maxHeld = 64 << 10
	// maxLine is the longest line of a manifest, in bytes: a file joined from a million parts.
	maxLine = 256 << 20
)

// Line is one file of a merged manifest. Its parts are read on demand, since a file may be joined from all partitions
// of a run.
type Line struct {
	sheaf.File       // without Parts
	Count      int   // number of parts
	PartBytes  int64 // total size of the parts; -1 if their sizes are invalid
	held       []sheaf.Part
	from       *io.SectionReader // the line, if held is nil
}

// Lines reads a merged manifest of size bytes: JSON lines of sheaf.File in any order. It holds a bounded part in
// memory and does not validate the fields. fn may keep the lines and use them concurrently while the manifest exists.
func Lines(manifest io.ReaderAt, size int64, fn func(*Line) error) error {
	buf := bufio.NewReaderSize(io.NewSectionReader(manifest, 0, size), maxHeld)
	for n, at := 1, int64(0); ; n++ {
		begin := at
		text, err := buf.ReadSlice('\n')
		for at += int64(len(text)); errors.Is(err, bufio.ErrBufferFull) && at-begin <= maxLine; at += int64(len(text)) {
			text, err = buf.ReadSlice('\n')
		}
		if errors.Is(err, io.EOF) {
			if err = nil; at == begin {
				return nil
			}
		}
		l := &Line{}
		switch {
		case err != nil:
		case at-begin > int64(len(text)):
			l.from = io.NewSectionReader(manifest, begin, at-begin)
			err = l.long()
		default:
			err = l.short(text)
		}
		if err == nil {
			err = fn(l)
		}
		if err != nil {
			return fmt.Errorf("merged manifest, line %d: %w", n, err)
		}
	}
}

func (l *Line) short(text []byte) error {
	if err := l.UnmarshalJSON(text); err != nil {
		return err
	}
	l.held, l.Parts = l.Parts, nil
	for _, p := range l.held {
		l.count(p)
	}
	return nil
}

// long reads a long line except for its parts, which it counts.
func (l *Line) long() error {
	rest := map[string]json.RawMessage{}
	if err := l.read(func(p sheaf.Part) error { l.count(p); return nil }, rest); err != nil {
		return err
	}
	b, err := json.Marshal(rest)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, &l.File)
}

func (l *Line) count(p sheaf.Part) {
	l.Count++
	if l.PartBytes < 0 || p.Size < 0 || p.Size > math.MaxInt64-l.PartBytes {
		l.PartBytes = -1
		return
	}
	l.PartBytes += p.Size
}

// Each calls fn for each part, in order.
func (l *Line) Each(fn func(sheaf.Part) error) error {
	if l.from != nil {
		return l.read(fn, nil)
	}
	for _, p := range l.held {
		if err := fn(p); err != nil {
			return err
		}
	}
	return nil
}

// read parses a long line. It passes parts to part and stores all other fields in rest.
func (l *Line) read(part func(sheaf.Part) error, rest map[string]json.RawMessage) error {
	dec := json.NewDecoder(io.NewSectionReader(l.from, 0, l.from.Size()))
	if err := enter(dec, '{'); err != nil {
		return err
	}
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return err
		}
		if name, _ := key.(string); name != "parts" {
			var value json.RawMessage
			if err := dec.Decode(&value); err != nil {
				return err
			}
			if rest != nil {
				rest[name] = value
			}
			continue
		}
		if err := enter(dec, '['); err != nil {
			return err
		}
		for dec.More() {
			var p sheaf.Part
			if err := dec.Decode(&p); err != nil {
				return err
			}
			if err := part(p); err != nil {
				return err
			}
		}
		if err := enter(dec, ']'); err != nil {
			return err
		}
	}
	return enter(dec, '}')
}

func enter(dec *json.Decoder, want json.Delim) error {
	got, err := dec.Token()
	if err == nil && got != want {
		err = fmt.Errorf("%v where a %v should be", got, want)
	}
	return err
}
