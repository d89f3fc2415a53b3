package deliver

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

func TestDescriptorsShowWriters(t *testing.T) {
	for flags, want := range map[int]bool{os.O_WRONLY | os.O_APPEND: true, os.O_RDWR: true, os.O_RDONLY: false} {
		f, err := os.OpenFile(filepath.Join(t.TempDir(), "db"), flags|os.O_CREATE, 0o600)
		must(t, err)
		info, err := f.Stat()
		must(t, err)
		if got := new(writers).hasDescriptor(info); got != want {
			t.Errorf("flags %#x: got a descriptor for writing: %v, want %v", flags, got, want)
		}
		must(t, f.Close())
	}
}

// TestCopyIsNoSubstituteForOpenFile: what was written after the replacement had no name.
func TestCopyIsNoSubstituteForOpenFile(t *testing.T) {
	t.Chdir(treetest.Write(t, map[string]string{"out/log": "one", "stage/log": "new", "out/" + workdir.KeptDir + "/1/log": "one"}))
	f, err := os.OpenFile("out/log", os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	must(t, New(Host, "out").Apply(replacing("log", Edited)))
	_, err = f.WriteString(" two")
	must(t, errors.Join(err, f.Close()))
	if got := keptContents(t, "log"); !slices.Equal(got, []string{"one", "one two"}) {
		t.Errorf("got %q, want the open file kept too", got)
	}
}

// TestOtherHardLinkIsNoEdit: replacing one name sets the change time of the other.
func TestOtherHardLinkIsNoEdit(t *testing.T) {
	t.Chdir(treetest.Write(t, map[string]string{"out/a": "old", "stage/a": "new", "stage/b": "new"}))
	must(t, os.Link("out/a", "out/b"))
	must(t, New(Host, "out").Apply(replacing("a", ""), replacing("b", "")))
	if got := keptContents(t, "[ab]"); got != nil {
		t.Errorf("got %q kept, want nothing", got)
	}
}

func TestKeepPrivateLeavesOtherNames(t *testing.T) {
	t.Chdir(treetest.Write(t, map[string]string{"old": "old", "input*": "new"}))
	must(t, errors.Join(os.Chmod("old", 0o600), os.Link("input", "staged"), KeepPrivate(Host, "old", "staged")))
	for name, want := range map[string]fs.FileMode{"input": 0o755, "staged": 0o700} {
		if info, err := os.Stat(name); err != nil || info.Mode() != want || info.Size() != 3 {
			t.Errorf("%s: got %+v (%v), want the mode %v", name, info, err, want)
		}
	}
}

// otherGroup has all old files belong to a group that the user is not in.
type otherGroup struct{ FS }

func (otherGroup) Lchown(string, int, int) error { return fs.ErrPermission }

func TestGroupOfKeptDirectories(t *testing.T) {
	for fsys, want := range map[FS]fs.FileMode{Host: 0o750, otherGroup{Host}: 0o700} {
		t.Chdir(treetest.Write(t, map[string]string{"out/d/a": "old", "stage/d/a": "new"}))
		_ = os.Chown("out/d", -1, 7405) // only root can
		must(t, errors.Join(os.Chmod("out/d", 0o550), os.Chmod("out/d/a", 0o444), New(fsys, "out").Copy("d/a", Original)))
		dirs, _ := filepath.Glob("out/" + workdir.KeptDir + "/*/d")
		kept, keptErr := os.Stat(dirs[0])
		model, modelErr := os.Stat("out/d")
		must(t, errors.Join(keptErr, modelErr, os.Chmod("out/d", 0o700)))
		if kept.Mode().Perm() != want || want != 0o700 && inode.Group(kept) != inode.Group(model) {
			t.Errorf("got %v in the group %d, want %v in %d", kept.Mode(), inode.Group(kept), want, inode.Group(model))
		}
	}
}
