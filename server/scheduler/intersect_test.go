package scheduler

import (
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestIntersect(t *testing.T) {
	parse := func(s string) sheaf.Ranges {
		r, err := sheaf.ParseRanges(s)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	for _, tt := range []struct{ a, b, want string }{
		{"0-9", "3,7-20", "3,7-9"},
		{"0-2,5-6,9", "2-5,9-10", "2,5,9"},
		{"0-2", "3-4", ""},
		{"4", "0-9", "4"},
	} {
		if got := sheaf.Ranges(slices.Collect(Intersect(parse(tt.a), parse(tt.b)))).String(); got != tt.want {
			t.Errorf("Intersect(%s, %s): got %q, want %q", tt.a, tt.b, got, tt.want)
		}
	}
}
