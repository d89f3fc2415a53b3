package target

import (
	"testing"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
)

// TestSelected: a value of -on has an argument exactly if its kind takes one.
func TestSelected(t *testing.T) {
	fakeKind := func(*pflag.FlagSet) Kind { return Kind{Traits: Traits{Name: "fake"}, Argument: "HOST"} }
	for value, want := range map[string][2]string{
		"cluster": {"cluster", ""}, "fake:a:22": {"fake", "a:22"}, "fake": {}, "cluster:a": {}, "other": {},
	} {
		set := pflag.NewFlagSet("run", pflag.ContinueOnError)
		flags := Bind(set, "cluster", StandingKind, fakeKind)
		if err := set.Set("on", value); err != nil {
			t.Fatal(err)
		}
		kind, argument, err := flags.Selected()
		if got := [2]string{kind.Traits.Name, argument}; got != want || (exit.Code(err) == exit.Usage) != (want[0] == "") {
			t.Errorf("-on %s: got %q, %v, want %q", value, got, err, want)
		}
	}
}
