package workspace

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestWholeSecondTimestamps: on a file system such as Lustre, an edit that kept a file's size was lost if it came within the second in
// which the file was placed, and the next task found it.
func TestWholeSecondTimestamps(t *testing.T) {
	needs.Require(t, needs.CheckRoot(), needs.CheckPrograms("mkfs.ext4"))
	dir := t.TempDir()
	// Inodes of 128 bytes have no space for nanoseconds.
	shell(t, dir, "mkdir disk; truncate -s 8M image; mkfs.ext4 -q -I 128 image; mount -o loop image disk")
	t.Cleanup(func() { shell(t, dir, "umount disk") })
	disk := filepath.Join(dir, "disk")
	for round := range 3 { // a second may end within one
		project := filepath.Join(disk, fmt.Sprint("project", round))
		must(t, os.Mkdir(project, 0o755))
		must(t, os.WriteFile(filepath.Join(project, "file"), []byte("old"), 0o644))
		template, err := NewTemplate(project, "", "")
		must(t, err)
		tree, err := New(t.Context(), filepath.Join(disk, fmt.Sprint("tree", round)), template)
		must(t, err)
		t.Cleanup(func() { must(t, tree.Remove()) })

		must(t, os.WriteFile(filepath.Join(tree.dir, "file"), []byte("new"), 0o644))
		if got, _ := collect(t, tree); !strings.Contains(got["file"], "new") {
			t.Errorf("got output %q, want the edited file", got)
		}
		must(t, tree.Reset())
		if got := snapshot(t, tree.dir)["file"]; !strings.Contains(got, "old") {
			t.Errorf("after the reset: got %s, want the old content", got)
		}
	}
}
