package pack

import (
	"reflect"
	"testing"
)

func FuzzDecode(f *testing.F) {
	index := &Index{Packs: []Ref{{Digest{1}, 10}, {Digest{2}, 5}}, Entries: []Entry{
		{Path: "a\xff", Kind: Executable, MTime: -7, Parts: []Part{{0, 3, 7, Digest{3}}, {1, 0, 5, Digest{4}}}},
		{Path: "b/", Kind: Dir}, {Path: "c", Kind: Link, Link: "b"},
	}}
	encoded := index.Encode()
	if got, err := Decode(encoded); err != nil || !reflect.DeepEqual(got, index) {
		f.Fatalf("got %+v, %v, want %+v", got, err, index)
	}
	for i := range encoded {
		f.Add(encoded[:i+1])
		f.Add(append(append(append([]byte{}, encoded[:i]...), 0x7e), encoded[i+1:]...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		index, err := Decode(b)
		if err != nil {
			return
		}
		for _, e := range index.Entries {
			for _, p := range e.Parts {
				if p.Offset < 0 || p.Size < 0 || p.Offset+p.Size > index.Packs[p.Pack].Size {
					t.Fatalf("got part %+v, want one within its pack", p)
				}
			}
		}
		if again, err := Decode(index.Encode()); err != nil || !reflect.DeepEqual(again, index) {
			t.Fatalf("got %+v, %v after encoding it again, want %+v", again, err, index)
		}
	})
}
