package phrase

import "testing"

func TestEscape(t *testing.T) {
	for in, want := range map[string]string{
		"a\x1b[2Jb\rc\x07é\td": "a\\x1b[2Jb\\x0dc\\x07é\td", "caf\xe9 \xff": `caf\xe9 \xff`, "\ufffd\x00": "\ufffd\\x00", "\u009b": `\x9b`,
	} {
		if got := Escape(in); got != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
	}
}

func TestShellJoin(t *testing.T) {
	if got, want := ShellJoin([]string{"a", "", "b c"}), "a '' 'b c'"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
