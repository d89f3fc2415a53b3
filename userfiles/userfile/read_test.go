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
