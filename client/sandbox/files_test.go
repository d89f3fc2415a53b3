package sandbox

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

func TestWriteFiles(t *testing.T) {
	root, err := OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	files := []sheaf.JobFile{{Path: "a/run", Data: []byte("1"), Executable: true}, {Path: "b", Data: []byte{}}}
	mounts, err := root.WriteFiles("r.1", files)
	if err != nil || len(mounts) != 2 || mounts[0].GetTarget() != "a/run" || !mounts[1].GetReadOnly() {
		t.Fatalf("got %v, %v, want two read-only mounts", mounts, err)
	}
	first, err := os.Stat(mounts[0].GetSource())
	if err != nil || first.Mode() != 0o755 {
		t.Fatalf("got %v, %v, want mode 0555", first, err)
	}
	files[1].Data = []byte("new")
	if _, err := root.WriteFiles("r.1", files); err != nil {
		t.Fatal(err)
	}
	if again, err := os.Stat(mounts[0].GetSource()); err != nil || !os.SameFile(first, again) {
		t.Errorf("an equal file was written again: %v", err)
	}
	if data, err := os.ReadFile(mounts[1].GetSource()); err != nil || string(data) != "new" {
		t.Errorf("got %q, %v, want the new content", data, err)
	}
	if _, err := root.WriteFiles("r.1", []sheaf.JobFile{{Path: "../x"}}); err == nil {
		t.Error("a file outside of the directory was written")
	}
	if err := root.Clean(func(sheaf.RunID, string) bool { return false }); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(root.dir); err != nil || len(left) > 0 {
		t.Errorf("got leftovers %v, %v, want none", left, err)
	}
}

// TestDropFiles checks that a collected working directory keeps what the task made or changed, and that a link does not
// lead the client out of it.
func TestDropFiles(t *testing.T) {
	var files []sheaf.JobFile
	for _, name := range []string{"copied", "changed", "mounted", "link/victim"} {
		files = append(files, sheaf.JobFile{Path: name, Data: []byte(name)})
	}
	dir, outside := t.TempDir(), t.TempDir()
	for path, content := range map[string]string{dir + "/copied": "copied", dir + "/changed": "CHANGED", dir + "/mounted": "",
		dir + "/made": "", outside + "/victim": ""} {
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(outside, dir+"/link"); err != nil {
		t.Fatal(err)
	}
	s := &Space{Outputs: []output.Dir{{Name: "files", Host: dir, Target: "."}, {Name: "other", Host: outside, Target: "/other"}}}
	if err := s.DropFiles(files); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]bool{dir + "/copied": false, dir + "/changed": true, dir + "/mounted": false, dir + "/made": true,
		filepath.Join(outside, "victim"): true} {
		if _, err := os.Lstat(path); (err == nil) != want {
			t.Errorf("%s: got exists = %t, want %t", path, err == nil, want)
		}
	}
}
