package cmdline

import (
	"slices"
	"testing"

	"github.com/sheaf-run/agent/command/run/items"
)

// TestNamesOmitInterpreterAndUnexpandedVariables: absolute names cause a warning, which these do not deserve.
func TestNamesOmitInterpreterAndUnexpandedVariables(t *testing.T) {
	t.Setenv("HOME", "/home/u")
	list, err := items.Read(t.Context(), table("x", "1"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := Parse([]string{"/opt/bin/python3.12", "{x}"}, list, Options{Env: map[string]string{"V": "costs $HOME", "W": "/data/w"}})
	if err != nil {
		t.Fatal(err)
	}
	fixed, _ := c.Names()
	for text, want := range map[string]bool{"/opt/bin/python3.12": false, "/home/u": false, "/data/w": true} {
		if got := slices.Contains(fixed, Name{Text: text}); got != want {
			t.Errorf("%s is among %v: got %v, want %v", text, fixed, got, want)
		}
	}
}
