package cmdline

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/jobspec/shellscript/shelltest"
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

// TestReadFilesAreNamed: a file travels even if it looks like an output.
func TestReadFilesAreNamed(t *testing.T) {
	list, err := items.Read(t.Context(), table("x", "1"))
	if err != nil {
		t.Fatal(err)
	}
	check := func(want Name, args ...string) {
		c, err := Parse(args, list, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if fixed, _ := c.Names(); !slices.Contains(fixed, want) {
			t.Errorf("%q: got %v, want %v", args, fixed, want)
		}
	}
	for _, form := range shelltest.Reads {
		check(Name{Text: "ref.fa"}, ": {x}; "+strings.ReplaceAll(form, "@@", "ref.fa"))
	}
	check(Name{Text: "ref.fa"}, "perl", "-e", `f => "ref.fa"`, "{x}")
}
