package journal

import (
	"bytes"
	"testing"

	"github.com/sheaf-run/agent/userfiles/deps"
)

func FuzzDecodeEntry(f *testing.F) {
	files := []deps.Access{{Path: "a", Use: deps.Opened, Stamp: deps.Stamp{Kind: deps.File, Content: 1}}, {Path: "absent"}}
	trace := deps.Trace{Accesses: files, Shared: []deps.SetID{1}, Listings: []deps.Listing{{Dir: ".", Names: 2}}}
	for _, e := range []Entry{&Header{Runs: []Period{{1, 2, true}}, Traced: true}, &Names{"a"}, &Part{Key: "a"}, new(endTime),
		&UnfinishedBatches{1, 2}, &StoredSet{1, files}, &TaskRecord{Outputs: []string{"a"}, Members: []Member{{Name: "b"}}},
		&TaskRecord{Outputs: []string{"a", "b"}, Versions: []uint64{1, 2}, Trace: trace.Encode()}} {
		f.Add(appendEntry(nil, e)[frameBytes:])
	}
	f.Add([]byte{8})
	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) == 0 {
			return
		}
		switch decodeEntry(body).(type) {
		case nil, *obsolete: // which is never written
			return
		}
		want := appendEntry(nil, decodeEntry(body))
		if got := appendEntry(nil, decodeEntry(want[frameBytes:])); !bytes.Equal(got, want) {
			t.Errorf("got %x, want %x", got, want)
		}
	})
}
