package schemes

import (
	"net/url"
	"strings"
	"testing"
)

func TestRowsAreComplete(t *testing.T) {
	for _, s := range All {
		if Lookup(s.Name) != s || s.Root == 0 || !strings.HasPrefix(s.Example, s.Name+"://") {
			t.Errorf("got %+v, want a unique name, a kind of root and an example", s)
		}
	}
}

func TestContains(t *testing.T) {
	for _, c := range []struct {
		root, url string
		want      bool
	}{
		{"/data/", "file:///data", true},
		{"/data", "car:///data/a.car", true},
		{"/data", "file:///database", false},
		{"/", "file:///a", true},
		{"logs-*", "s3://logs-eu/a", true},
		{"logs-*", "s3://photos/logs-eu", false},
		{"*.Example.org", "https://A.example.org.:8443/a", true},
		{"*.example.org", "https://example.com/a", false},
		{"", "ipfs://CID", true},
		{"*", "unknown://host/a", false},
	} {
		u, err := url.Parse(c.url)
		if err != nil {
			t.Fatal(err)
		}
		kind := Lookup(u.Scheme).Root
		if got := kind.Contains(c.root, kind.Host(u), u.Path); got != c.want {
			t.Errorf("%q contains %s: got %v, want %v", c.root, c.url, got, c.want)
		}
	}
}
