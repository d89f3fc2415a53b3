package outdir

import (
	"errors"
	"os"
	"strconv"
	"testing"
)

// TestReusedStagingIsAsNew: whatever the previous task did to its staging directory, the next one gets an empty one that it can write.
func TestReusedStagingIsAsNew(t *testing.T) {
	d := New(t.TempDir())
	if err := d.OpenForTasks(false); err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	var want os.FileMode
	for i, change := range []func(dir string) error{
		func(string) error { return nil },
		func(dir string) error { return os.MkdirAll(dir+"/a/b", 0o755) },
		func(dir string) error { return os.MkdirAll(dir+"/a/c", 0o755) }, // a exists in the output directory
		func(dir string) error { return os.Link(dir+"/3", d.Path("3")) }, // its output is a link to the file that it replaces
		func(dir string) error { return os.Chmod(dir, 0o500) },
		func(string) error { return nil },
	} {
		if err := d.Prepare(i); err != nil {
			t.Fatal(err)
		}
		dir := d.Staging(i)
		entries, readErr := os.ReadDir(dir)
		info, err := os.Stat(dir)
		if err := errors.Join(readErr, err); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			want = info.Mode()
		}
		if len(entries) > 0 || info.Mode() != want {
			t.Errorf("partition %d: got %v with mode %v, want nothing with mode %v", i, entries, info.Mode(), want)
		}
		name := strconv.Itoa(i)
		if err := errors.Join(os.WriteFile(dir+"/"+name, nil, 0o600), change(dir)); err != nil {
			t.Fatal(err)
		}
		if _, err := d.Commit(i, name); err != nil {
			t.Fatal(err)
		}
	}
}
