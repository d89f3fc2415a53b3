package source

import (
	"os"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func TestIdentityByContent(t *testing.T) {
	identity := func(content string, modified int64) (id string) {
		dir := t.TempDir()
		writeFile(t, dir+"/model", content)
		must(t, os.Chtimes(dir+"/model", time.Time{}, time.Unix(modified, 0)))
		src, err := OpenInput(sheaf.Input{Source: sheaf.FileURL(dir), ByContent: true}, Config{Files: []Root{{Path: dir}}})
		must(t, err)
		defer src.Close()
		must(t, src.List(t.Context(), Scope{}, func(entries []sheaf.Entry) error {
			for _, e := range entries {
				id += e.Identity()
			}
			return nil
		}))
		return id
	}
	first := identity("one", 1)
	if got := identity("one", 2); got != first {
		t.Errorf("the same content at another time: got %q, want %q", got, first)
	}
	if got := identity("two", 1); got == first {
		t.Errorf("other content of the same size and time: got %q, want another identity", got)
	}
}
