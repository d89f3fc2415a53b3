package sheaf

import "testing"

func TestPathWithin(t *testing.T) {
	for _, c := range []struct {
		path, dir string
		want      bool
	}{
		{"/a", "/", true}, {"/", "/", true}, {"/a", "/a", true}, {"/a/b", "/a", true}, {"/ab", "/a", false}, {"/a", "/a/b", false},
		{"/", "/a", false},
	} {
		if PathWithin(c.path, c.dir) != c.want {
			t.Errorf("%s in %s: got the opposite, want %v", c.path, c.dir, c.want)
		}
	}
}
