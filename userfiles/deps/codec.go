package deps

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
)

// An encoded trace is its version, a byte of flags, Host, Connection, Gap, and then the lists Accesses, Shared, Listings, Sets and Calls.
// Lists and strings begin with their length as a uvarint. A path is the length of the prefix that it shares with the previous one,
// and the rest. Host, Connection and Calls are left out if they are empty. Calls has each trace as a string.
//
// An access is its path, the low byte of its Use, and its stamp. A stamp is a byte with its Kind and Mode, and any hashes.
// If that byte has hasFacts, the high byte of the Use and Before follow. Otherwise the Use is that of 0.4.0; see verdicts.go.
const traceVersion = 1

const (
	flagAborted = 1 << iota
	flagHost
	flagMinor
	flagUsed // the accesses have the fact Used
	flagConnection
)

// flagOptional shares a byte of a listing with Python.
const flagOptional = 2

// The parts of the first byte of a stamp.
const (
	kindMask  = 0x0f
	modeShift = 4
	hasFacts  = 0x80
)

// maxPathBytes bounds what a shared prefix can expand to. It is PATH_MAX, twice: a relative path begins at a directory.
const maxPathBytes = 8 << 10

var errInvalid = errors.New("the trace is invalid")

// Encode returns the stored form of a trace.
func (t *Trace) Encode() []byte {
	b := []byte{traceVersion, boolByte(t.Aborted)*flagAborted | boolByte(t.Host != "")*flagHost | boolByte(t.Minor)*flagMinor | flagUsed}
	if t.Host != "" {
		b = appendString(b, t.Host)
	}
	if t.Connection != "" {
		b[1] |= flagConnection
		b = appendString(b, t.Connection)
	}
	b = AppendSet(appendString(b, t.Gap), t.Accesses)
	b = binary.AppendUvarint(b, uint64(len(t.Shared)))
	for _, id := range t.Shared {
		b = binary.LittleEndian.AppendUint64(b, uint64(id))
	}
	b = binary.AppendUvarint(b, uint64(len(t.Listings)))
	for _, l := range t.Listings {
		b = binary.LittleEndian.AppendUint64(appendString(b, l.Dir), uint64(l.Names))
		b = binary.AppendUvarint(append(b, boolByte(l.Python)|boolByte(l.Optional)*flagOptional), uint64(len(l.Extensions)))
		for _, ext := range l.Extensions {
			b = appendString(b, ext)
		}
	}
	b = binary.AppendUvarint(b, uint64(len(t.Sets)))
	for _, id := range slices.Sorted(maps.Keys(t.Sets)) {
		b = AppendSet(binary.LittleEndian.AppendUint64(b, uint64(id)), t.Sets[id])
	}
	if len(t.Calls) > 0 {
		b = binary.AppendUvarint(b, uint64(len(t.Calls)))
	}
	for _, call := range t.Calls {
		b = appendString(b, string(call.Encode()))
	}
	return b
}

// AppendSet appends the stored form of a list of accesses.
func AppendSet(b []byte, list []Access) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	previous := ""
	for _, a := range list {
		common := 0
		for common < min(len(previous), len(a.Path), maxPathBytes) && previous[common] == a.Path[common] {
			common++
		}
		b = appendString(binary.AppendUvarint(b, uint64(common)), a.Path[common:])
		if b = append(b, byte(a.Use)); a.Use&^inputUses == 0 {
			b = appendStamp(b, a.Stamp, 0)
		} else {
			b = appendStamp(append(appendStamp(b, a.Stamp, hasFacts), byte(a.Use>>8)), a.Before, 0)
		}
		previous = a.Path
	}
	return b
}

func appendStamp(b []byte, s Stamp, flags byte) []byte {
	b = append(b, byte(s.Kind)|byte(s.Mode)<<modeShift|flags)
	if s.Kind.hasContent() {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, s.Content), s.Version)
	}
	return b
}

// NewSetID returns the digest of a set.
func NewSetID(list []Access) SetID { return SetID(xxh3.Hash(AppendSet(nil, list))) }

func (k Kind) hasContent() bool { return k.IsFile() || k == Link }

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func boolByte(v bool) byte {
	if v {
		return 1
	}
	return 0
}

// Decode reverses [Trace.Encode].
func Decode(data []byte) (*Trace, error) {
	d := decoder{rest: data}
	t := d.trace()
	if len(d.rest) > 0 {
		for count := d.length(); count > 0 && !d.invalid; count-- {
			call := decoder{rest: d.take(d.length())}
			t.Calls = append(t.Calls, call.trace())
			if call.end() != nil {
				d.fail()
			}
		}
	}
	if err := d.end(); err != nil {
		return nil, err
	}
	return t, nil
}

// trace reads a trace without its calls.
func (d *decoder) trace() *Trace {
	if d.byte() != traceVersion {
		d.fail()
	}
	flags := d.byte()
	t := &Trace{Aborted: flags&flagAborted != 0, Minor: flags&flagMinor != 0}
	if flags&flagHost != 0 {
		t.Host = d.string()
	}
	if flags&flagConnection != 0 {
		t.Connection = d.string()
	}
	t.Gap, t.Accesses = d.string(), d.set()
	if flags&flagUsed == 0 {
		assumeUsed(t.Accesses)
	}
	for range d.length() {
		t.Shared = append(t.Shared, SetID(d.hash()))
	}
	for range d.length() {
		l, flags := Listing{Dir: d.string(), Names: SetID(d.hash())}, d.byte()
		l.Python, l.Optional = flags&^flagOptional != 0, flags&flagOptional != 0
		for range d.length() {
			l.Extensions = append(l.Extensions, d.string())
		}
		t.Listings = append(t.Listings, l)
	}
	for range d.length() {
		if t.Sets == nil {
			t.Sets = Sets{}
		}
		id := SetID(d.hash())
		t.Sets[id] = d.set()
	}
	return t
}

// assumeUsed marks the files that a task may have used, in a trace of 0.5.0 or before. That has no order of reads and writes, and does
// not tell a rename from a removal.
func assumeUsed(list []Access) {
	for i, a := range list {
		mayHaveExisted := a.Before.Kind.IsFile() || a.Before.Kind == Unknown && !a.IsTemporary()
		if mayHaveExisted && a.Use&Intact == 0 && (a.Use&Opened != 0 || a.Stamp.Kind == Absent) {
			list[i].Use |= Used
		}
	}
}

// DecodeSet reverses [AppendSet].
func DecodeSet(data []byte) ([]Access, error) {
	d := decoder{rest: data}
	list := d.set()
	return list, d.end()
}

// decoder returns zeros after an error.
type decoder struct {
	rest    []byte
	invalid bool
}

func (d *decoder) fail() { d.rest, d.invalid = nil, true }

func (d *decoder) end() error {
	if d.invalid || len(d.rest) > 0 {
		return errInvalid
	}
	return nil
}

func (d *decoder) take(n int) []byte {
	if n > len(d.rest) {
		d.fail()
		return make([]byte, n)
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) byte() byte { return d.take(1)[0] }

func (d *decoder) hash() uint64 { return binary.LittleEndian.Uint64(d.take(8)) }

func (d *decoder) string() string { return string(d.take(d.length())) }

// length reads the length of a string or list, whose elements take at least a byte each.
func (d *decoder) length() int { return d.number(len(d.rest) - 1) }

func (d *decoder) number(limit int) int {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 || v > uint64(limit) {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return int(v)
}

func (d *decoder) set() (list []Access) {
	previous := ""
	for count := d.length(); count > 0 && !d.invalid; count-- {
		prefix := previous[:d.number(min(len(previous), maxPathBytes))]
		a := Access{Path: prefix + string(d.take(d.length())), Use: Use(d.byte())}
		first := d.byte()
		if a.Stamp = d.stamp(first); first&hasFacts == 0 {
			a = fromVerdict(a)
		} else if a.Use |= Use(d.byte()) << 8; a.Use&^inputUses == 0 {
			d.fail()
		} else {
			a.Before = d.stamp(d.byte())
		}
		if a.Path == "" {
			d.fail()
		}
		list, previous = append(list, a), a.Path
	}
	return list
}

// stamp reads the rest of a stamp.
func (d *decoder) stamp(first byte) Stamp {
	s := Stamp{Kind: Kind(first & kindMask), Mode: Mode(first &^ hasFacts >> modeShift)}
	if s.Kind > UnreadFile {
		d.fail()
	}
	if s.Kind.hasContent() {
		s.Content, s.Version = d.hash(), d.hash()
	}
	return s
}
