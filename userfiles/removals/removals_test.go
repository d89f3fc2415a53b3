package removals

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// FuzzLog: an entry that was cut short would name another path, such as the directory of the removed file.
func FuzzLog(f *testing.F) {
	f.Add("rout")
	f.Add("\x00\x00c")
	f.Fuzz(func(t *testing.T, tail string) {
		path := filepath.Join(t.TempDir(), "log")
		t.Setenv(Variable, path)
		log := Take()
		defer log.file.Close()
		log.Add(Removed, "./a\nb")
		log.Add(Removed, path)
		if _, err := log.file.WriteString(tail); err != nil {
			t.Fatal(err)
		}
		got := Read(path).Paths[Removed]
		if got[0] != "a\nb" || !strings.Contains(tail, "\x00") && !slices.Equal(got, []string{"a\nb"}) {
			t.Errorf("got %q, want only the whole entry below the working directory", got)
		}
	})
}
