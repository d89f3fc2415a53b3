package sheaf

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
)

func TestFileJSONKeepsNames(t *testing.T) {
	for _, name := range []string{"plain/a.txt", "new\nline \"q\" \\", "ü/日本", "bad\xff\xfe/x", "\x7f\x01", "<&>", "\ufffd"} {
		f := File{Output: "o", Path: name, Size: 7, SHA256: "ab", Mode: 0o644, Modified: time.Unix(1, 2).UTC(), Link: name,
			Parts: []Part{{Partition: 3, Attempt: 2, Node: "n", Path: name, Size: 7, SHA256: "ab"}, {Partition: 4, Attempt: 1}}}
		b, err := json.Marshal(f)
		if err != nil {
			t.Fatalf("%q: %v", name, err)
		}
		if !json.Valid(f.AppendJSON(nil)) {
			t.Errorf("%q: got %s from AppendJSON, want valid JSON", name, f.AppendJSON(nil))
		}
		var got File
		if err := json.Unmarshal(b, &got); err != nil || !reflect.DeepEqual(got, f) {
			t.Errorf("%q: got %+v (%v) from %s, want the same file", name, got, err, b)
		}
		again := got.AppendJSON(nil)
		if string(again) != string(f.AppendJSON(nil)) {
			t.Errorf("%q: got %s and %s, want one canonical form", name, again, b)
		}
	}
}

func FuzzFileJSON(f *testing.F) {
	f.Add("a", "b\xff", "c")
	f.Fuzz(func(t *testing.T, path, link, part string) {
		in := File{Path: path, Link: link, Parts: []Part{{Path: part}}}
		var got File
		if err := json.Unmarshal(in.AppendJSON(nil), &got); err != nil || !reflect.DeepEqual(got, in) {
			t.Fatalf("%+v: got %+v (%v), want the same file", in, got, err)
		}
	})
}
