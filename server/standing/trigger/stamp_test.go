package trigger

import (
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
)

// TestStamps: a changed stamp starts a run, and one that appears or disappears with the version of a client does not.
func TestStamps(t *testing.T) {
	a, b := strings.Repeat("a", sha256.Size), strings.Repeat("b", sha256.Size)
	for _, c := range []struct {
		name, started, first, then string
		want                       int
	}{
		{"upgrade", a, a, a + "1", 0},
		{"downgrade", a + "1", a + "1", a, 0},
		{"changed stamp", a + "1", a + "1", a + "2", 1},
		{"changed stamp after an upgrade", a, a + "1", a + "2", 1},
		{"a stamp of another form", a + "1", a + "1", a + "22", 0},
		{"changed stamp of another form", a + "1", a + "22", a + "33", 1},
		{"changed files during an upgrade", a, a, b + "1", 1},
		{"changed files during a downgrade", a + "1", a + "1", b, 1},
	} {
		x := &state.Standing{Data: digest(c.started)}
		started, _ := simulate(triggeredJob("file:///in", 10*time.Second, 0), x, 100, func(second int) string {
			if second < 50 {
				return c.first
			}
			return c.then
		})
		if len(started) != c.want || slices.ContainsFunc(started, func(second int) bool { return second < 50 }) {
			t.Errorf("%s: got starts at %v, want %d after second 50", c.name, started, c.want)
		}
	}
}
