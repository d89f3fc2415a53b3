package journal

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/sheaf-run/agent/internal/deps"
)

// A journal is magic and a sequence of entries. An entry is its length, a checksum of the length, a checksum of the rest, its
// kind and its fields. A run writes a new journal under another name, renames it, and then only appends. So kill -9 can
// leave nothing worse than an incomplete last entry.
const (
	magic       = "sheaf journal 3\n"
	frameBytes  = 12
	bufferBytes = 256 << 10
)

// Kinds of entries.
const (
	kindHeader  = iota + 1
	kindNames   // some items of the run's list
	kindPart    // a part; it replaces an earlier one with its key
	kindSuccess // a success
	kindEnd     // the time at which the run ended

	kindBatches = 11 // unfinishedBatches
	kindSet     = 13 // a storedSet. The kinds in between are those of 0.3.0, and are skipped
)

var (
	errCorrupt = errors.New("its content is invalid")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// header is the first entry.
type header struct {
	Files      bool     // the items are files
	Generation int64    // names the file that has the stdout
	Runs       []period // when this command ran; the last is the run that wrote the journal, and has no end
	Changed    string   // the change of the command that made successes outdated
	PieceBytes int64    // see Plan
	Since      int64    // the start of the last run that started over
	Traced     bool     // the last run had its tasks traced
}

// period is a time span in nanoseconds since 1970.
type period struct {
	Start, End int64
	OnCopies   bool // see Plan
}

// success describes a task that succeeded.
type success struct {
	Signature uint64 // of its first unit
	Void      bool   // it no longer counts, and is kept only for the names of its items and outputs
	Outdated  bool   // the command has changed since
	Unlisted  bool   // a run without its items has followed since its files were compared
	Continued bool   // it started from a checkpoint, so Stdout may lack its beginning
	Partial   bool   // Stdout is also that of items that are no longer among Members
	Shrunk    bool   // it counted only because the mode was OnlyFailed, although it has lost members
	Resized   bool   // the size of batches has changed since
	Stdout    extent
	Outputs   []string
	Written   stamp // of the outputs
	Members   []member
	Run       int64 // the start of its run
	// Versions has the version of each output, unless Written stands for all; see outputVersions.
	Versions []uint64
	// Trace is an encoded deps.Trace, or empty. One with a Gap has only the files that its task is known to have written.
	Trace []byte
}

// storedSet is a set that traces refer to.
type storedSet struct {
	ID    deps.SetID
	Files []deps.Access
}

// extent is a part of the file that has the stdout. A Size of -1 means that the stdout was not kept.
type extent struct {
	Offset, Size int64
	Sum          uint64
}

// member is an item of a task, in its state after the task.
type member struct {
	Name     string
	Repeat   int64  // how many earlier items of the list have the same name
	Modified bool   // the task changed or deleted it
	Emptied  bool   // it is a file that the task has written and left empty
	Modes    uint64 // see fileSet
	Stamp    stamp
	Named    []namedFile // those of Plan.Named that exist

	otherModes bool // its permissions differ at the start of the present run
}

// namedFile is a file, directory or glob that the command derives from an item, in its state after the task.
type namedFile struct {
	Index   int64 // in Plan.Named
	Count   int64 // of its files
	Written bool  // it changed during the run
	Stamp   stamp
}

// codec encodes or decodes fields, so that one function defines both directions.
type codec struct {
	buf      []byte
	decoding bool
	invalid  bool
}

func (c *codec) take(n int64) []byte {
	if n < 0 || n > int64(len(c.buf)) {
		c.invalid = true
		return nil
	}
	b := c.buf[:n]
	c.buf = c.buf[n:]
	return b
}

func (c *codec) int(v *int64) {
	if !c.decoding {
		c.buf = binary.AppendVarint(c.buf, *v)
		return
	}
	var n int
	*v, n = binary.Varint(c.buf)
	c.invalid = c.invalid || n == 0
	c.take(int64(n))
}

func (c *codec) hash(v *uint64) {
	if !c.decoding {
		c.buf = binary.LittleEndian.AppendUint64(c.buf, *v)
	} else if b := c.take(8); b != nil {
		*v = binary.LittleEndian.Uint64(b)
	}
}

func (c *codec) bool(v *bool) { c.bools(v) }

// bools packs flags into one number.
func (c *codec) bools(flags ...*bool) {
	var n int64
	for i, v := range flags {
		if *v {
			n |= 1 << i
		}
	}
	c.int(&n)
	for i, v := range flags {
		*v = n&(1<<i) != 0
	}
}

func (c *codec) string(v *string) {
	n := int64(len(*v))
	c.int(&n)
	if c.decoding {
		*v = string(c.take(n))
	} else {
		c.buf = append(c.buf, *v...)
	}
}

// bytes leaves a decoded value in the buffer, which the next entry overwrites.
func (c *codec) bytes(v *[]byte) {
	n := int64(len(*v))
	c.int(&n)
	if c.decoding {
		*v = c.take(n)
	} else {
		c.buf = append(c.buf, *v...)
	}
}

// atEnd reports whether an entry of 0.3.0 ends here.
func (c *codec) atEnd() bool { return c.decoding && len(c.buf) == 0 }

func list[T any](c *codec, v *[]T, element func(*T)) {
	n := int64(len(*v))
	c.int(&n)
	if c.decoding {
		if n < 0 || n > int64(len(c.buf)) {
			c.invalid, n = true, 0
		}
		*v = make([]T, n)
	}
	for i := range *v {
		element(&(*v)[i])
	}
}

// entry is the content of an entry.
type entry interface {
	kind() byte
	fields(*codec)
}

type (
	names    []string
	endTime  int64
	obsolete struct{}
)

func (*header) kind() byte            { return kindHeader }
func (*names) kind() byte             { return kindNames }
func (*part) kind() byte              { return kindPart }
func (*success) kind() byte           { return kindSuccess }
func (*endTime) kind() byte           { return kindEnd }
func (*unfinishedBatches) kind() byte { return kindBatches }
func (*storedSet) kind() byte         { return kindSet }
func (*obsolete) kind() byte          { return 0 }

func (*obsolete) fields(*codec) {}

func (b *unfinishedBatches) fields(c *codec) { list(c, (*[]int64)(b), c.int) }

func (s *storedSet) fields(c *codec) {
	c.hash((*uint64)(&s.ID))
	if !c.decoding {
		c.buf = deps.AppendSet(c.buf, s.Files)
		return
	}
	var err error
	s.Files, err = deps.DecodeSet(c.buf)
	c.invalid = c.invalid || err != nil
}

func (h *header) fields(c *codec) {
	c.bool(&h.Files)
	c.int(&h.Generation)
	list(c, &h.Runs, func(p *period) {
		c.int(&p.Start)
		c.int(&p.End)
	})
	c.string(&h.Changed)
	c.int(&h.PieceBytes)
	c.int(&h.Since)
	if c.atEnd() {
		return
	}
	c.bool(&h.Traced)
	for i := range h.Runs {
		c.bool(&h.Runs[i].OnCopies)
	}
}

func (n *names) fields(c *codec) { list(c, (*[]string)(n), c.string) }

func (t *endTime) fields(c *codec) { c.int((*int64)(t)) }

func (f *part) fields(c *codec) {
	c.string(&f.Key)
	c.int((*int64)(&f.Role))
	c.bool(&f.Generated)
	c.bool(&f.Written)
	f.Stamp.fields(c)
}

func (s *success) fields(c *codec) {
	c.hash(&s.Signature)
	c.bool(&s.Void)
	c.bools(&s.Outdated, &s.Continued, &s.Unlisted, &s.Partial, &s.Resized, &s.Shrunk)
	c.int(&s.Stdout.Offset)
	c.int(&s.Stdout.Size)
	c.hash(&s.Stdout.Sum)
	list(c, &s.Outputs, c.string)
	s.Written.fields(c)
	list(c, &s.Members, func(m *member) {
		c.string(&m.Name)
		c.int(&m.Repeat)
		c.bools(&m.Modified, &m.Emptied)
		c.hash(&m.Modes)
		m.Stamp.fields(c)
		list(c, &m.Named, func(f *namedFile) {
			c.int(&f.Index)
			c.int(&f.Count)
			c.bool(&f.Written)
			f.Stamp.fields(c)
		})
	})
	c.int(&s.Run)
	if !c.atEnd() {
		list(c, &s.Versions, c.hash)
		c.bytes(&s.Trace)
	}
}

func (s *stamp) fields(c *codec) {
	c.hash(&s.Visible)
	c.hash(&s.Inode)
	c.hash(&s.Content)
}

// appendEntry appends an entry with its frame.
func appendEntry(buf []byte, e entry) []byte {
	c := codec{buf: append(append(buf, make([]byte, frameBytes)...), e.kind())}
	e.fields(&c)
	frame, body := c.buf[len(buf):], c.buf[len(buf)+frameBytes:]
	binary.LittleEndian.PutUint32(frame, uint32(len(body)))
	binary.LittleEndian.PutUint32(frame[4:], crc32.Checksum(frame[:4], castagnoli))
	binary.LittleEndian.PutUint32(frame[8:], crc32.Checksum(body, castagnoli))
	return c.buf
}

// readEntries visits the entries of a journal of the given size, and returns the size of its valid part. An incomplete last entry is
// no error.
func readEntries(file io.ReaderAt, size int64, visit func(entry)) (valid int64, err error) {
	r := bufio.NewReaderSize(io.NewSectionReader(file, 0, size), bufferBytes)
	body := make([]byte, len(magic))
	if _, err := io.ReadFull(r, body); err != nil || string(body) != magic {
		return 0, errCorrupt
	}
	var frame [frameBytes]byte
	for valid = int64(len(magic)); size-valid >= frameBytes; valid += frameBytes + int64(len(body)) {
		if _, err := io.ReadFull(r, frame[:]); err != nil {
			return valid, err
		}
		length := int64(binary.LittleEndian.Uint32(frame[:]))
		if length == 0 || crc32.Checksum(frame[:4], castagnoli) != binary.LittleEndian.Uint32(frame[4:]) {
			return valid, errCorrupt
		}
		if length > size-valid-frameBytes {
			break
		}
		body = append(body[:0], make([]byte, length)...)
		if _, err := io.ReadFull(r, body); err != nil {
			return valid, err
		}
		e := decodeEntry(body)
		if e == nil || crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(frame[8:]) {
			return valid, errCorrupt
		}
		visit(e)
	}
	return valid, nil
}

// decodeEntry returns nil if the bytes are invalid.
func decodeEntry(body []byte) entry {
	var e entry
	switch body[0] {
	case kindHeader:
		e = new(header)
	case kindNames:
		e = new(names)
	case kindPart:
		e = new(part)
	case kindSuccess:
		e = new(success)
	case kindEnd:
		e = new(endTime)
	case kindBatches:
		e = new(unfinishedBatches)
	case kindSet:
		e = new(storedSet)
	default:
		if body[0] == 0 || body[0] > kindSet {
			return nil
		}
		e = new(obsolete)
	}
	c := codec{buf: body[1:], decoding: true}
	e.fields(&c)
	if c.invalid {
		return nil
	}
	return e
}
