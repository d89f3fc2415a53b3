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
	// maxBufferedLine is the longest manifest line kept in memory as a whole, in bytes: about 400 parts.
	maxBufferedLine = 64 << 10
	// maxLine is the longest line of a manifest, in bytes: a file joined from a million parts.
	maxLine = 256 << 20
)

// Line is one file of a merged manifest. Its parts are read on demand, since a file may be joined from all partitions
// of a run.
type Line struct {
	sheaf.File       // without Parts
	Count      int   // number of parts
	PartBytes  int64 // total size of the parts; -1 if their sizes are invalid
	parts      []sheaf.Part
	raw        *io.SectionReader // the undecoded line, if parts is nil
}

// Lines reads a merged manifest of size bytes: JSON lines of sheaf.File in any order. It holds a bounded part in
// memory and does not validate the fields. fn may keep the lines and use them concurrently while the manifest exists.
func Lines(manifest io.ReaderAt, size int64, fn func(*Line) error) error {
	buf := bufio.NewReaderSize(io.NewSectionReader(manifest, 0, size), maxBufferedLine)
	for n, offset := 1, int64(0); ; n++ {
		begin := offset
		data, err := buf.ReadSlice('\n')
		for offset += int64(len(data)); errors.Is(err, bufio.ErrBufferFull) && offset-begin <= maxLine; offset += int64(len(data)) {
			data, err = buf.ReadSlice('\n')
		}
		if errors.Is(err, io.EOF) {
			err = nil
			if offset == begin {
				return nil
			}
		}
		l := &Line{}
		switch {
		case err != nil:
		case offset-begin > int64(len(data)):
			l.raw = io.NewSectionReader(manifest, begin, offset-begin)
			err = l.parseLong()
		default:
			err = l.parseShort(data)
		}
		if err == nil {
			err = fn(l)
		}
		if err != nil {
			return fmt.Errorf("merged manifest, line %d: %w", n, err)
		}
	}
}

func (l *Line) parseShort(data []byte) error {
	if err := l.UnmarshalJSON(data); err != nil {
		return err
	}
	l.parts, l.Parts = l.Parts, nil
	for _, p := range l.parts {
		l.countPart(p)
	}
	return nil
}

// parseLong reads a long line except for its parts, which it counts.
func (l *Line) parseLong() error {
	rest := map[string]json.RawMessage{}
	if err := l.decode(func(p sheaf.Part) error { l.countPart(p); return nil }, rest); err != nil {
		return err
	}
	b, err := json.Marshal(rest)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, &l.File)
}

func (l *Line) countPart(p sheaf.Part) {
	l.Count++
	if l.PartBytes < 0 || p.Size < 0 || p.Size > math.MaxInt64-l.PartBytes {
		l.PartBytes = -1
		return
	}
	l.PartBytes += p.Size
}

// Each calls fn for each part, in order.
func (l *Line) Each(fn func(sheaf.Part) error) error {
	if l.raw != nil {
		return l.decode(fn, nil)
	}
	for _, p := range l.parts {
		if err := fn(p); err != nil {
			return err
		}
	}
	return nil
}

// decode parses a long line. It passes each part to part and stores all other fields in rest.
func (l *Line) decode(part func(sheaf.Part) error, rest map[string]json.RawMessage) error {
	dec := json.NewDecoder(io.NewSectionReader(l.raw, 0, l.raw.Size()))
	if err := expectDelim(dec, '{'); err != nil {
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
		if err := expectDelim(dec, '['); err != nil {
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
		if err := expectDelim(dec, ']'); err != nil {
			return err
		}
	}
	return expectDelim(dec, '}')
}

func expectDelim(dec *json.Decoder, want json.Delim) error {
	got, err := dec.Token()
	if err == nil && got != want {
		err = fmt.Errorf("got %v, want %v", got, want)
	}
	return err
}
