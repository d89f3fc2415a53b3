// Package journal is the log of a command of `agent run`: its entries, their encoding, and the saved stdout. It decides nothing.
//
// A run reads the [History], writes what is still needed to a [Draft], and then uses an [Appender]. The journal survives kill -9 at any
// moment. Methods must not be called concurrently.
package journal

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// A journal is magic and a sequence of entries. An entry is its length, a checksum of the length, a checksum of the rest, its
// kind and its fields. A run writes a new journal under another name, renames it, and then only appends. So kill -9 can
// leave nothing worse than an incomplete last entry.
const (
	magic        = "sheaf journal 4\n"
	newestMagic  = "sheaf journal 5\n" // if it is IsPortable or IsMoved, which 0.5.0 would misread
	earlierMagic = "sheaf journal 3\n" // of 0.3.0 and 0.4.0, which would count held successes
	frameBytes   = 12
	bufferBytes  = 256 << 10
	// maxEntryBytes bounds the memory that a forged length can take. The largest entries have the batches of ten million items.
	maxEntryBytes = 128 << 20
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

	kindTagged = 12 // one of those, so that earlier releases skip it. A tag tells them apart
)

const (
	variablesTag  = "inherited variables\x00"
	sharedFileTag = "shared file at the end\x00"
)

var (
	errCorrupt = errors.New("its content is invalid")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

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

// atEnd reports whether an entry of an earlier release ends here.
func (c *codec) atEnd() bool { return c.decoding && len(c.buf) == 0 }

func list[T any](c *codec, v *[]T, element func(*T)) {
	n := int64(len(*v))
	c.int(&n)
	if !c.decoding {
		for i := range *v {
			element(&(*v)[i])
		}
		return
	}
	if n < 0 || n > int64(len(c.buf)) {
		c.invalid, n = true, 0
	}
	*v = make([]T, 0, min(n, maxPreallocated))
	for ; n > 0 && !c.invalid; n-- {
		*v = append(*v, *new(T))
		element(&(*v)[len(*v)-1])
	}
}

// maxPreallocated keeps the length of a list from taking more memory than its elements prove.
const maxPreallocated = 1024

// Entry is the content of an entry.
type Entry interface {
	kind() byte
	fields(*codec)
}

type (
	// Names has some items of the run's list.
	Names    []string
	endTime  int64
	obsolete struct{}
)

func (*Header) kind() byte            { return kindHeader }
func (*Names) kind() byte             { return kindNames }
func (*Part) kind() byte              { return kindPart }
func (*TaskRecord) kind() byte        { return kindSuccess }
func (*endTime) kind() byte           { return kindEnd }
func (*UnfinishedBatches) kind() byte { return kindBatches }
func (*StoredSet) kind() byte         { return kindSet }
func (*Variables) kind() byte         { return kindTagged }
func (*SharedFile) kind() byte        { return kindTagged }
func (*obsolete) kind() byte          { return 0 }

func (*obsolete) fields(*codec) {}

func (b *UnfinishedBatches) fields(c *codec) { list(c, (*[]int64)(b), c.int) }

func (c *codec) tag(tag string) {
	if c.decoding {
		c.buf = c.buf[len(tag):]
	} else {
		c.buf = append(c.buf, tag...)
	}
}

func (f *SharedFile) fields(c *codec) {
	c.tag(sharedFileTag)
	c.string(&f.Path)
	c.stamp(&f.Stamp)
}

func (v *Variables) fields(c *codec) {
	c.tag(variablesTag)
	c.hash(&v.ID)
	c.string(&v.Snapshot)
}

func (s *StoredSet) fields(c *codec) {
	c.hash((*uint64)(&s.ID))
	if !c.decoding {
		c.buf = deps.AppendSet(c.buf, s.Files)
		return
	}
	var err error
	s.Files, err = deps.DecodeSet(c.buf)
	c.invalid = c.invalid || err != nil
}

func (h *Header) fields(c *codec) {
	c.bool(&h.Files)
	c.int(&h.Generation)
	list(c, &h.Runs, func(p *Period) {
		c.int(&p.Start)
		c.int(&p.End)
	})
	c.string(&h.Changed)
	c.int(&h.PieceBytes)
	c.int(&h.Since)
	if c.atEnd() {
		return
	}
	c.bools(&h.Traced, &h.KnowsOriginals, &h.IsPortable, &h.IsMoved, &h.HasContents)
	for i := range h.Runs {
		c.bool(&h.Runs[i].OnCopies)
	}
	if c.atEnd() {
		return
	}
	for _, dir := range []*string{&h.Place.Dir, &h.Place.Home, &h.Place.Spelled.Dir, &h.Place.Spelled.Home,
		&h.Place.Out, &h.Place.RealOut} {
		c.string(dir)
	}
}

func (n *Names) fields(c *codec) { list(c, (*[]string)(n), c.string) }

func (t *endTime) fields(c *codec) { c.int((*int64)(t)) }

func (f *Part) fields(c *codec) {
	c.string(&f.Key)
	c.int((*int64)(&f.Role))
	c.bool(&f.Generated)
	c.bools(&f.Written, &f.AsInput)
	c.stamp(&f.Stamp)
}

func (s *TaskRecord) fields(c *codec) {
	c.hash(&s.Signature)
	c.bool(&s.Void)
	hasReason, isPinnedToParts, hasVariables := s.Reason != "", !s.Held && s.FormerParts != 0, s.Variables != 0
	c.bools(&s.Outdated, &s.Continued, &s.Unlisted, &s.Partial, &s.Resized, &s.Shrunk, &s.Held, &s.Failed, &s.Due, &s.OnlyCopies,
		&hasReason, &s.MentionsDir, &s.MentionsHome, &isPinnedToParts, &hasVariables, &s.Redone)
	c.int(&s.Stdout.Offset)
	c.int(&s.Stdout.Size)
	c.hash(&s.Stdout.Sum)
	list(c, &s.Outputs, c.string)
	c.stamp(&s.Written)
	list(c, &s.Members, func(m *Member) {
		c.string(&m.Name)
		c.int(&m.Repeat)
		c.bools(&m.Modified, &m.Emptied, &m.Pinned)
		c.hash(&m.Modes)
		c.stamp(&m.Stamp)
		list(c, &m.Named, func(f *NamedFile) {
			c.int(&f.Index)
			c.int(&f.Count)
			c.bool(&f.Written)
			c.stamp(&f.Stamp)
		})
	})
	c.int(&s.Run)
	if !c.atEnd() {
		list(c, &s.Versions, c.hash)
		c.bytes(&s.Trace)
	}
	if !c.atEnd() {
		c.int(&s.Accepted)
	}
	if s.Held {
		c.hash((*uint64)(&s.FormerParts))
	}
	if !c.atEnd() {
		list(c, &s.Digests, c.hash)
	}
	for i := range s.Members {
		if m := &s.Members[i]; m.Pinned {
			list(c, &m.Dirs, func(d *PinnedDir) {
				c.string(&d.Path)
				c.hash(&d.Visible)
			})
		}
	}
	if hasReason {
		c.string(&s.Reason)
	}
	if isPinnedToParts {
		c.hash((*uint64)(&s.FormerParts))
	}
	if hasVariables {
		c.hash(&s.Variables)
	}
}

func (c *codec) stamp(s *stamp.Stamp) {
	c.hash(&s.Visible)
	c.hash(&s.Inode)
	c.hash(&s.Content)
}

// appendEntry appends an entry with its frame.
func appendEntry(buf []byte, e Entry) []byte {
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
func readEntries(file io.ReaderAt, size int64, visit func(Entry)) (valid int64, err error) {
	r := bufio.NewReaderSize(io.NewSectionReader(file, 0, size), bufferBytes)
	body := make([]byte, len(magic))
	if _, err := io.ReadFull(r, body); err != nil || !slices.Contains([]string{magic, newestMagic, earlierMagic}, string(body)) {
		if isNewer(string(body)) {
			return 0, level.ErrNewer
		}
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
		if length > maxEntryBytes {
			return valid, errCorrupt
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

// isNewer reports whether the first bytes of a journal have a higher number than newestMagic.
func isNewer(head string) bool {
	number := func(s string) int {
		n, _ := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(s, "sheaf journal "), "\n")) // otherwise 0
		return n
	}
	return number(head) > number(newestMagic)
}

// decodeEntry returns nil if the bytes are invalid.
func decodeEntry(body []byte) Entry {
	var e Entry
	switch body[0] {
	case kindHeader:
		e = new(Header)
	case kindNames:
		e = new(Names)
	case kindPart:
		e = new(Part)
	case kindSuccess:
		e = new(TaskRecord)
	case kindEnd:
		e = new(endTime)
	case kindBatches:
		e = new(UnfinishedBatches)
	case kindSet:
		e = new(StoredSet)
	case kindTagged:
		switch {
		case bytes.HasPrefix(body[1:], []byte(variablesTag)):
			e = new(Variables)
		case bytes.HasPrefix(body[1:], []byte(sharedFileTag)):
			e = new(SharedFile)
		default:
			e = new(obsolete)
		}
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
