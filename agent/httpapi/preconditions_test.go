package httpapi

import "testing"

func TestContainsETag(t *testing.T) {
	for _, c := range []struct {
		list         string
		strong, weak bool
	}{
		{`"a"`, true, true},
		{`*`, true, true},
		{` "b" , "a"`, true, true},
		{`"b,\"",W/"a"`, false, false}, // a backslash does not escape in an ETag
		{`"x, y", "a"`, true, true},
		{`W/"a"`, false, true},
		{`"b"`, false, false},
		{`a`, false, false},
		{`"a`, false, false},
		{``, false, false},
	} {
		if s, w := containsETag(c.list, `"a"`, false), containsETag(c.list, `"a"`, true); s != c.strong || w != c.weak {
			t.Errorf("%s: got %v and %v, want %v and %v", c.list, s, w, c.strong, c.weak)
		}
	}
}
