package sheaf

import "testing"

func TestStableMessages(t *testing.T) {
	if HintTryAgain != "try again" || MsgUnknownRoute != "there is nothing at " {
		t.Errorf("got %q and %q, want the strings that 0.2.0 matches", HintTryAgain, MsgUnknownRoute)
	}
	for message, want := range map[string]bool{ // as clients of 0.2.0 report them
		`file "/in/a" changed since the split: it is gone`: true, `read "a": changed since it was listed`: true, "exit code 1": false,
	} {
		if got := (ErrorGroup{Message: message}).InputChanged(); got != want {
			t.Errorf("%q: got InputChanged %t, want %t", message, got, want)
		}
	}
}
