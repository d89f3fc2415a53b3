package flagjob

import (
	"slices"
	"strings"
	"testing"
)

func TestSweepValues(t *testing.T) {
	for text, want := range map[string][]string{
		"1..2, 5..6": {"1..2", "5..6"}, `"a" b,c`: {`"a" b`, "c"}, `"a,b","c""d",`: {"a,b", `c"d`, ""},
		"\"a\r\nb\"": {"a\r\nb"}, "a\n": {"a"},
	} {
		if got, _, err := parseSweepValues("n", text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

func FuzzSweepValues(f *testing.F) {
	f.Add(`a"b`, "c,\n")
	f.Fuzz(func(t *testing.T, a, b string) {
		_, _, _ = parseSweepValues("n", a+b)
		if got, _, err := parseSweepValues("n", csvQuote(a)+","+csvQuote(b)); err != nil || !slices.Equal(got, []string{a, b}) {
			t.Errorf("got %q, %v, want %q and %q", got, err, a, b)
		}
	})
}

func csvQuote(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }
