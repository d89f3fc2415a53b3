package textfile

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestDecode(t *testing.T) {
	for saved, want := range map[string]string{
		"": "", "a": "a", "plain \xff": "plain \xff", "\ufeffé": "é", "\ufeff\xff": "\xff", "\ufffd": "\ufffd",
		"\xff\xfea\x00\xe9\x00": "aé", "\xfe\xff\x00a": "a", "\xff\xfe\x3d\xd8\x00\xde": "😀",
		"\xff\xfe\x3d\xd8a\x00": "\xff\xff\xffa", // half of a surrogate pair
		"a\x00\n\x00":           "a\x00\n\x00",   // no guess
		"\xff\xfe\xfd\xff":      "\ufffd",
	} {
		if got := string(Decode([]byte(saved))); got != want {
			t.Errorf("%q: got %q, want %q", saved, got, want)
		}
		if got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(saved)))); string(got) != want || err != nil {
			t.Errorf("%q byte by byte: got %q, %v, want %q", saved, got, err, want)
		}
	}
}
