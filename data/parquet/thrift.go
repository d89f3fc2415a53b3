package parquet

import (
	"bytes"
	"context"
	"errors"

	"github.com/apache/thrift/lib/go/thrift"
)

// errFieldType is the error for a known field with an unexpected type.
var errFieldType = errors.New("a field has the wrong type")

// transcoder copies Thrift structs in the compact encoding field by field, so that fields it does not know are kept. Its first
// error is sticky. Writes go to memory and cannot fail.
type transcoder struct {
	ctx      context.Context
	data     []byte
	src, dst *thrift.TMemoryBuffer
	in, out  *thrift.TCompactProtocol
	err      error
}

// field is the header of a struct's field.
type field struct {
	id   int16
	kind thrift.TType
}

func newTranscoder(ctx context.Context, data []byte) *transcoder {
	t := &transcoder{ctx: ctx, data: data, src: &thrift.TMemoryBuffer{Buffer: bytes.NewBuffer(data)}, dst: thrift.NewTMemoryBuffer()}
	conf := &thrift.TConfiguration{MaxMessageSize: maxFooter}
	t.in, t.out = thrift.NewTCompactProtocolConf(t.src, conf), thrift.NewTCompactProtocolConf(t.dst, conf)
	return t
}

// ok records an error, and reports whether there has been none.
func (t *transcoder) ok(err error) bool {
	if t.err == nil {
		t.err = err
	}
	return t.err == nil
}

// offset returns how many bytes were read.
func (t *transcoder) offset() int64 { return int64(len(t.data) - t.src.Len()) }

// eachField copies a struct. visit must consume the value of each field.
func (t *transcoder) eachField(visit func(field)) {
	_, err := t.in.ReadStructBegin(t.ctx)
	t.ok(errors.Join(err, t.out.WriteStructBegin(t.ctx, "")))
	for t.err == nil {
		_, kind, id, err := t.in.ReadFieldBegin(t.ctx)
		if !t.ok(err) {
			return
		}
		if kind == thrift.STOP {
			t.ok(errors.Join(t.in.ReadStructEnd(t.ctx), t.out.WriteFieldStop(t.ctx), t.out.WriteStructEnd(t.ctx)))
			return
		}
		visit(field{id, kind})
	}
}

// begin writes the header of a field that must have the given type.
func (t *transcoder) begin(f field, want thrift.TType) bool {
	if f.kind != want {
		return t.ok(errFieldType)
	}
	return t.ok(t.out.WriteFieldBegin(t.ctx, "", f.kind, f.id))
}

// drop leaves a field out.
func (t *transcoder) drop(f field) { t.ok(thrift.SkipDefaultDepth(t.ctx, t.in, f.kind)) }

// keep copies a field.
func (t *transcoder) keep(f field) {
	t.begin(f, f.kind)
	if f.kind == thrift.BOOL { // the value is part of the header
		v, err := t.in.ReadBool(t.ctx)
		t.ok(errors.Join(err, t.out.WriteBool(t.ctx, v)))
		return
	}
	from := t.offset()
	t.drop(f)
	t.dst.Buffer.Write(t.data[from:t.offset()])
}

// integer replaces the value of a 64-bit field.
func (t *transcoder) integer(f field, replace func(int64) int64) {
	if !t.begin(f, thrift.I64) {
		return
	}
	if v, err := t.in.ReadI64(t.ctx); t.ok(err) {
		t.ok(t.out.WriteI64(t.ctx, replace(v)))
	}
}

// binary replaces the value of a string field.
func (t *transcoder) binary(f field, replace func([]byte) []byte) {
	if !t.begin(f, thrift.STRING) {
		return
	}
	if v, err := t.in.ReadBinary(t.ctx); t.ok(err) {
		t.ok(t.out.WriteBinary(t.ctx, replace(v)))
	}
}

// eachStruct copies a list of structs. visit must consume one.
func (t *transcoder) eachStruct(f field, visit func()) {
	if !t.begin(f, thrift.LIST) {
		return
	}
	kind, n, err := t.in.ReadListBegin(t.ctx)
	if t.ok(err) && n > 0 && kind != thrift.STRUCT {
		t.ok(errFieldType)
	}
	t.ok(t.out.WriteListBegin(t.ctx, thrift.STRUCT, n))
	for ; n > 0 && t.err == nil; n-- {
		visit()
	}
}
