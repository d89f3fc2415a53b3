package output

import (
	"strings"
	"testing"
)

// TestAdapt: the names of users' files were rewritten along with the message.
func TestAdapt(t *testing.T) {
	for message, want := range map[string]string{
		`read "a \" b" or "c\\" now`: `READ "a \" b" OR "c\\" NOW`,
		`run 'it'\''s "a' again`:     `RUN 'it'\''s "a' AGAIN`,
		`a task's and a node's "x"`:  `A TASK'S AND A NODE'S "x"`,
		"a \x00 \"b\" \"c\nd\"":      "A \x00 \"b\" \"C\nD\"",
	} {
		if got := Adapt(message, strings.ToUpper); got != want {
			t.Errorf("%q: got %q, want %q", message, got, want)
		}
	}
}
