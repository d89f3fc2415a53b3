package httpapi

import (
	"slices"
	"strings"
	"testing"
)

func TestTroubledFirst(t *testing.T) {
	same := func(s string) string { return s }
	l := troubledList[string, string]{rows: slices.Values(strings.Split("abcde", "")), key: same, describe: same,
		troubled: func(s string) bool { return strings.Contains("bde", s) }}
	for want, p := range map[string]TroubledParams{
		"abcde /": {}, "edcba /": {PageParams: PageParams{Reverse: true}},
		"bdeac 3/5": {TroubledFirst: true}, "d 1/1": {PageParams{Prefix: "d"}, true},
	} {
		got := ""
		for p.PerPage = 2; ; {
			out, err := l.page(t.Context(), p, ReadHeaders{})
			if err != nil {
				t.Fatal(err)
			}
			got += strings.Join(out.Body, "")
			if p.NextToken = out.NextToken; p.NextToken == "" {
				got += " " + out.Troubled + "/" + out.Total
				break
			}
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
