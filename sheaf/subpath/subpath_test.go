package subpath

import "testing"

func TestCut(t *testing.T) {
	for _, c := range []struct {
		path, dir, want string
		isWithin        bool
	}{
		{"/a", "/a", "", true}, {"/a/b/c", "/a", "b/c", true}, {"/a", "/", "a", true}, {"a/b", "a", "b", true},
		{"/ab", "/a", "", false}, {"/a", "/a/b", "", false}, {"a", "/", "", false}, {"a", "", "", false},
	} {
		if got, isWithin := Cut(c.path, c.dir); got != c.want || isWithin != c.isWithin {
			t.Errorf("%q in %q: got %q, %t, want %q, %t", c.path, c.dir, got, isWithin, c.want, c.isWithin)
		}
	}
}
