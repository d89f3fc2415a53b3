package wasm

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"
)

func TestFrameRoundTrip(t *testing.T) {
	s := setupMessage{compiler: true, confine: true, readOnly: []string{"/a"}, writable: []string{"/b", ""}}
	w := readyMessage{thread: 1 << 20}
	m := moduleRef{digest: "d", dir: "/d"}
	l := loadResult{fault: &fault{"invalid", "m", "h", "l"}, minMemory: 5}
	r := runMessage{module: m, memory: 1 << 40, args: []string{"", "é"}, env: []string{"A=b"}, mounts: []mount{{"/s", "/t", true, true}}}
	e := exitMessage{code: -1, notStarted: true, trapped: true, outOfMem: true, message: "m", cpuNs: 1, wallNs: 2, startedMs: 3, peak: 4}
	var b []byte
	b = appendFrame(b, kindSetup, s.append)
	b = appendFrame(b, kindReady, w.append)
	b = appendFrame(b, kindLoad, m.append)
	b = appendFrame(b, kindLoaded, l.append)
	b = appendFrame(b, kindRun, r.append)
	b = appendFrame(b, kindExit, e.append)
	f := newFrameReader(bytes.NewReader(b), 16)
	for _, want := range []any{s, w, m, l, r, e} {
		k, body, err := f.next()
		if err != nil {
			t.Fatal(err)
		}
		got, err := decodeAny(k, body)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
	}
	if _, _, err := f.next(); !errors.Is(err, io.EOF) {
		t.Errorf("after the last frame: got %v, want EOF", err)
	}
}

func decodeAny(k frameKind, body []byte) (v any, err error) {
	switch k {
	case kindSetup:
		v, err = decodeSetup(body)
	case kindLoad:
		v, err = decodeModule(body)
	case kindRun:
		v, err = decodeRun(body, &runMessage{env: []string{"A=1"}})
	case kindReady:
		v, err = decodeReady(body)
	case kindLoaded:
		v, err = decodeLoadResult(body)
	default:
		v, err = decodeExit(body)
	}
	return v, err
}

func TestPeekLogNeedsWholeFrame(t *testing.T) {
	log := func(b []byte, stream byte, data string) []byte {
		return appendFrame(b, kindLog, func(b []byte) []byte { return append(append(b, stream), data...) })
	}
	b := log(log(log(nil, logStdout, "one"), logStdout, "two"), logStderr, "three")
	f := newFrameReader(bytes.NewReader(b), 1024)
	if f.peekLog(logStdout, 100) {
		t.Error("got a frame in an empty buffer, want none")
	}
	if _, _, err := f.next(); err != nil {
		t.Fatal(err)
	}
	if !f.peekLog(logStdout, 3) || f.peekLog(logStdout, 2) || f.peekLog(logStderr, 100) {
		t.Error("second frame: want a match only for 3 bytes of stdout")
	}
	if _, _, err := f.next(); err != nil {
		t.Fatal(err)
	}
	if f.peekLog(logStdout, 100) || !f.peekLog(logStderr, 5) {
		t.Error("third frame: want a match only for 5 bytes of stderr")
	}
}

// FuzzFrames feeds arbitrary bytes to the decoders of driver and worker. They must reject or decode them in
// bounded memory, and a decoded value must encode to the same bytes.
func FuzzFrames(f *testing.F) {
	r := runMessage{module: moduleRef{"d", "/d"}, args: []string{"a"}, mounts: []mount{{"/s", "/t", true, true}}}
	e := exitMessage{code: 3, message: "m"}
	l := loadResult{fault: &fault{class: "invalid"}}
	f.Add(appendFrame(appendFrame(nil, kindRun, r.append), kindExit, e.append))
	f.Add(appendFrame(nil, kindLoaded, l.append))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01, 1})
	f.Add([]byte{5, byte(kindRun), 0, 0, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		frames := newFrameReader(bytes.NewReader(b), 64)
		for {
			frames.peekLog(logStdout, maxLogChunk)
			k, body, err := frames.next()
			if err != nil {
				return
			}
			if len(body) > len(b) {
				t.Fatalf("got a body of %d bytes, want at most the input's %d", len(body), len(b))
			}
			v, err := decodeAny(k, body)
			if err != nil {
				continue
			}
			var again any
			switch v := v.(type) {
			case setupMessage:
				again, err = decodeSetup(v.append(nil))
			case moduleRef:
				again, err = decodeModule(v.append(nil))
			case runMessage:
				again, err = decodeRun(v.append(nil), &v)
			case readyMessage:
				again, err = decodeReady(v.append(nil))
			case loadResult:
				again, err = decodeLoadResult(v.append(nil))
			case exitMessage:
				again, err = decodeExit(v.append(nil))
			}
			if err != nil || !reflect.DeepEqual(v, again) {
				t.Fatalf("round trip of %+v: got %+v, %v, want the same", v, again, err)
			}
		}
	})
}
