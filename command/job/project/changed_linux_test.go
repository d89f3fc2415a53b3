package project

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/inode"
)

// TestEditThatKeepsSizeAndTime: such an edit was overwritten by the file of a task.
func TestEditThatKeepsSizeAndTime(t *testing.T) {
	t.Chdir(t.TempDir())
	create(t, map[string]string{"edited": "old", "linked": "old", "private": "old"})
	tree := newTree(t)
	must(t, NewBuilder(tree).AddProject(".", true))
	sent := tree.entries["edited"]
	for ticked := false; !ticked; { // the file system's clock is coarse
		must(t, errors.Join(os.WriteFile("edited", []byte("new"), 0o644), os.Chtimes("edited", time.Time{}, time.Unix(0, sent.modified))))
		info, err := os.Stat("edited")
		must(t, err)
		ticked = inode.ChangeTime(info) > tree.started.UnixNano()
	}
	must(t, errors.Join(os.Link("linked", "backup"), os.Chmod("private", 0o400)))
	for name, want := range map[string]bool{"edited": true, "linked": false, "private": false} {
		if got := tree.Changed(name); got != want {
			t.Errorf("%s has changed: got %t, want %t", name, got, want)
		}
	}
}
