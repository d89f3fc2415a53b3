package parquet

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"slices"
)

// arrowSchemaKey names an Arrow IPC message in base64. It has a copy of the file's other metadata, which pyarrow prefers.
const arrowSchemaKey = "ARROW:schema"

const (
	// A message is a marker, the length of a flatbuffer, and the flatbuffer, padded to a multiple of arrowAlignment.
	arrowMarker                     = "\xff\xff\xff\xff"
	arrowPrefixSize, arrowAlignment = 8, 8

	// Indexes of the fields in Arrow's Message.fbs and Schema.fbs.
	messageHeader, schemaMetadata, pairKey, pairValue = 2, 2, 0, 1
)

// sliceArrowSchema applies slicePandas to the metadata in a schema. A schema that it cannot read is returned as it is.
func sliceArrowSchema(encoded []byte, rows rowSpan) []byte {
	message, err := base64.StdEncoding.AppendDecode(nil, encoded)
	if err != nil || len(message) < arrowPrefixSize || !bytes.HasPrefix(message, []byte(arrowMarker)) {
		return encoded
	}
	b := flatbuffer(message[arrowPrefixSize:])
	reference := b.findMetadata(pandasKey)
	original := b.bytes(reference)
	sliced := slicePandas(original, rows)
	if bytes.Equal(sliced, original) {
		return encoded
	}
	// The new string may be longer than the original, so it is appended, and nothing else moves.
	b = b.aligned()
	binary.LittleEndian.PutUint32(b[reference:], uint32(int64(len(b))-reference))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(sliced)))
	b = slices.Concat(b, sliced, []byte{0}).aligned()
	message = binary.LittleEndian.AppendUint32([]byte(arrowMarker), uint32(len(b)))
	return base64.StdEncoding.AppendEncode(nil, append(message, b...))
}

// flatbuffer is data in the format of FlatBuffers. Its methods take and return positions, and tolerate those outside of the data.
type flatbuffer []byte

// absent is the position of a field that a table does not have.
const absent = -1

// slice returns n bytes, or nil if they are outside of the data.
func (b flatbuffer) slice(at, n int64) []byte {
	if at < 0 || at+n > int64(len(b)) {
		return nil
	}
	return b[at : at+n]
}

// number returns an unsigned integer of up to 8 bytes.
func (b flatbuffer) number(at, size int64) int64 {
	var n [8]byte
	copy(n[:], b.slice(at, size))
	return int64(binary.LittleEndian.Uint64(n[:]))
}

// follow returns the target of a reference.
func (b flatbuffer) follow(reference int64) int64 { return reference + b.number(reference, 4) }

// field returns the position of a field of the table that a reference leads to.
func (b flatbuffer) field(reference, index int64) int64 {
	table := b.follow(reference)
	vtable := table - int64(int32(b.number(table, 4)))
	slot := 4 + 2*index
	offset := b.number(vtable+slot, 2)
	if slot >= b.number(vtable, 2) || offset == 0 {
		return absent
	}
	return table + offset
}

// bytes returns the string that a reference leads to.
func (b flatbuffer) bytes(reference int64) []byte {
	at := b.follow(reference)
	return b.slice(at+4, b.number(at, 4))
}

// findMetadata returns the reference to the value of a key in the metadata of a schema.
func (b flatbuffer) findMetadata(key string) int64 {
	vector := b.follow(b.field(b.field(0, messageHeader), schemaMetadata))
	end := min(vector+4+4*b.number(vector, 4), int64(len(b)))
	for pair := vector + 4; pair < end; pair += 4 {
		if string(b.bytes(b.field(pair, pairKey))) == key {
			return b.field(pair, pairValue)
		}
	}
	return absent
}

func (b flatbuffer) aligned() flatbuffer {
	return append(b, make([]byte, -len(b)&(arrowAlignment-1))...)
}
