package userfile

import "testing"

func TestExpandHome(t *testing.T) {
	t.Setenv("HOME", "/home/ann")
	for path, want := range map[string]string{"~": "/home/ann", "~/a b": "/home/ann/a b", "~ann/a": "~ann/a", "a/~": "a/~", "/x": "/x"} {
		if got := ExpandHome(path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

func TestToUTF8KeepsOtherEncodings(t *testing.T) {
	for _, s := range []string{"", "a", "plain \xff", "é"} {
		if got := string(ToUTF8([]byte(s))); got != s {
			t.Errorf("got %q, want %q", got, s)
		}
	}
}
