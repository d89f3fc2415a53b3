package sheaf

import (
	"strings"
	"testing"
)

func TestRemedyFitsItsReader(t *testing.T) {
	for kind := range remedyWords {
		r := Remedy{Kind: kind, Run: "count-1"}
		if got := r.For(Reader{OwnsRuns: true}); got == "" || strings.Contains(got, "agent job") {
			t.Errorf("%s: got %q, want advice that needs no cluster", kind, got)
		}
		if got := r.For(Reader{HasFlags: true}); strings.Contains(got, " = ") || strings.Contains(got, "max_bytes") {
			t.Errorf("%s: got %q, want flags", kind, got)
		}
	}
	err := NotFound.New("lost").WithRemedy(RemedyRetryLost, "count-1")
	if want := "agent job retry -lost count-1"; !strings.HasSuffix(err.Hint, want) || err.HintFor(Reader{}) != err.Hint {
		t.Errorf("got %q, want it to end with %q", err.Hint, want)
	}
	if got := (&Error{Hint: "wait", Remedy: Remedy{Kind: "later"}}).HintFor(Reader{OwnsRuns: true}); got != "wait" {
		t.Errorf("got %q for an unknown kind, want the sender's hint", got)
	}
}
