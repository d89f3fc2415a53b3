package sheaf

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

func TestRowKey(t *testing.T) {
	for want, values := range map[string][]string{
		"":                       {""},
		"\t":                     {"", ""},
		"0.10":                   {"0.10"},
		"new york\t007":          {"new york", "007"},
		`a\tb\nc\r\\` + "\té€\t": {"a\tb\nc\r\\", "é€", ""},
		`caf\xe9\x00\x7f`:        {"caf\xe9\x00\x7f"},
		"\ufffd":                 {"\ufffd"},
		`\\x41`:                  {`\x41`},
	} {
		if key := RowKey(values); key != want {
			t.Errorf("%q: got %q, want %q", values, key, want)
		}
		if got := RowValues(want); !slices.Equal(got, values) {
			t.Errorf("key %q: got %q, want %q", want, got, values)
		}
	}
	for key, want := range map[string]string{`\q\`: `\q\`, `\x4`: `\x4`, `\xZZ`: `\xZZ`} { // written by nobody
		if got := RowValues(key); !slices.Equal(got, []string{want}) {
			t.Errorf("key %q: got %q, want %q", key, got, want)
		}
	}
}

// checkRowKey: a key is one line of text, and gives back the same values.
func checkRowKey(t *testing.T, values []string) {
	t.Helper()
	key := RowKey(values)
	if got := RowValues(key); !slices.Equal(got, values) {
		t.Fatalf("%q: got %q from key %q, want the same values", values, got, key)
	}
	if !utf8.ValidString(key) || strings.ContainsAny(key, "\n\r\x00\x1b") || strings.Count(key, "\t") != len(values)-1 {
		t.Fatalf("%q: got key %q, want one line of UTF-8", values, key)
	}
}

func TestRowKeyIsLossless(t *testing.T) {
	random := seeded.Rand(1, 2)
	pieces := []string{"a", "x", "0", " ", "\\", "\t", "\n", "\r", "\x00", "\xff", "\xc3", "é", "\U0001f600", "\ufffd", "\x1b"}
	for range 20_000 {
		values := make([]string, 1+random.IntN(4))
		for i := range values {
			for range random.IntN(6) {
				values[i] += pieces[random.IntN(len(pieces))]
			}
		}
		checkRowKey(t, values)
	}
}

func FuzzRowKey(f *testing.F) {
	f.Add("a", "b\\\n\xff")
	f.Fuzz(func(t *testing.T, a, b string) {
		checkRowKey(t, []string{a})
		checkRowKey(t, []string{a, b})
		again := RowValues(a)
		checkRowKey(t, again)
	})
}
