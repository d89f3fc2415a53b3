package output

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestSearch: a file is found at any position in its manifest, whatever its name and its neighbours.
func TestSearch(t *testing.T) {
	names := []string{"a", "a\nb", "a.b", "a/b", "b\xff", "b\xffc", "ü"}
	for n := range 64 {
		names = append(names, fmt.Sprintf("z%0*d", 1+n*n%50, n))
	}
	var m Manifest
	for i, name := range names {
		f := sheaf.File{Output: "out", Path: name, Size: int64(i), SHA256: fmt.Sprint(i), Mode: 0o644}
		m.Files = append(m.Files, f, sheaf.File{Output: "other", Path: name, SHA256: "other"})
	}
	m.Files = append(m.Files, sheaf.File{Output: "out", Path: "link", Link: "a"})
	slices.SortFunc(m.Files, Compare)
	encoded := m.Encode()
	for _, want := range m.Files {
		if want.Link != "" {
			continue
		}
		if got := Search(encoded, want.Output, want.Path); got == nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("%s/%q: got %+v, want %+v", want.Output, want.Path, got, want)
		}
	}
	for _, missing := range [][2]string{{"out", ""}, {"out", "a\n"}, {"out", "link"}, {"out", "zz"}, {"nut", "a"}, {"zut", "a"}} {
		if got := Search(encoded, missing[0], missing[1]); got != nil {
			t.Errorf("%q: got %+v, want none", missing, got)
		}
	}
}
