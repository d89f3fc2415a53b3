package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestDirectoryPages: the pages of a directory are the same whether the node sends the wanted lines or, like an old node, all of
// them, and whether the totals are passed on or counted again.
func TestDirectoryPages(t *testing.T) {
	manifest := strings.Fields("z/a-1 z/a.txt z/a/1 z/a/2/x z/a0 z/b z/\xff/\xff z/\xff\xff b/a b/c/d")
	for _, tc := range []struct{ dir, prefix, want string }{
		{"", "", "z:8 b:2 = 2 10"},
		{"", "b", "b:2 = 1 2"},
		{"z/", "", "a-1:1 a.txt:1 a:2 a0:1 b:1 \xff:1 \xff\xff:1 = 7 8"},
		{"z/", "a", "a-1:1 a.txt:1 a:2 a0:1 = 4 5"},
		{"z/", "\xff", "\xff:1 \xff\xff:1 = 2 2"},
		{"z/a/", "", "1:1 2:1 = 2 2"},
		{"b/", "", "a:1 c:1 = 2 2"},
		{"z/b/", "", "= 0 0"},
	} {
		for variant := range 12 {
			size, oldNode, recount := 1+variant%3, variant/3%2 == 1, variant >= 6
			got, last := "", &directoryPage{}
			for first := true; first || last.next != ""; first = false {
				p := &directoryPage{dir: tc.dir, prefix: tc.prefix, from: last.next, size: size, counted: !first && !recount}
				if p.counted {
					p.Names, p.Files = last.Names, last.Files
				}
				paths := p.paths()
				for _, line := range manifest {
					output, path, _ := strings.Cut(line, "/")
					sent := oldNode || paths == nil || output == paths.Output && path >= string(paths.From) &&
						(paths.Before == nil || path < string(paths.Before))
					if sent && !p.add(sheaf.File{Output: output, Path: path}) {
						break
					}
				}
				if len(p.Entries) > size || p.next != "" && len(p.Entries) < size {
					t.Fatalf("%+v: got a page of %d entries, want %d", tc, len(p.Entries), size)
				}
				for _, e := range p.Entries {
					got += fmt.Sprintf("%s:%d ", e.Name, e.Files)
				}
				last = p
			}
			if got += fmt.Sprint("= ", last.Names, last.Files); got != tc.want {
				t.Errorf("%q %q, %d a page, earlier %t, recount %t: got %q, want %q",
					tc.dir, tc.prefix, size, oldNode, recount, got, tc.want)
			}
		}
	}
}
