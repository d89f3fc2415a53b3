package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

func TestDiffLines(t *testing.T) {
	for _, tt := range []struct{ a, b, want string }{
		{"a b c", "a b c", ""},
		{"a b c d", "a x c y d", "- b,+ x,+ y"},
		{"", "a", "- ,+ a"},
		{"a a b", "a b b", "- a,+ b"},
	} {
		if got := strings.Join(diffLines(strings.Split(tt.a, " "), strings.Split(tt.b, " ")), ","); got != tt.want {
			t.Errorf("%q to %q: got %q, want %q", tt.a, tt.b, got, tt.want)
		}
	}
	long := strings.Split(strings.Repeat("x ", 3000), " ")
	other := append([]string{"y"}, slices.Repeat([]string{"z"}, 3000)...)
	if got := diffLines(long, other); len(got) != len(long)+len(other) {
		t.Errorf("no common lines: got %d changes, want %d", len(got), len(long)+len(other))
	}
}

func TestNextStarts(t *testing.T) {
	now := time.Date(2026, 12, 22, 9, 0, 0, 0, time.UTC)
	var want []string
	for _, day := range []int{23, 24} {
		want = append(want, time.Date(2026, 12, day, 1, 30, 0, 0, time.UTC).Local().Format(output.StartFormat))
	}
	if got := nextStarts(&sheaf.Periodic{Cron: "30 2 * * *", TimeZone: "Europe/Berlin"}, now, 2); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
