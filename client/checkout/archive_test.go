package checkout

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/stage"
)

// TestReplacedInputIsNotArchived: a link replaces the parent of an input after it was staged.
func TestReplacedInputIsNotArchived(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a", "other"} {
		sub := dir + "/" + name + "/in/sub"
		if err := errors.Join(os.MkdirAll(sub, 0o755), os.WriteFile(sub+"/x", []byte("content of "+name), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	write := func() (string, error) {
		var b bytes.Buffer
		err := (&archive{tar.NewWriter(&b)}).addTree(stage.Mount{Host: dir + "/a/in", Target: "root/in", NoSymlinks: true})
		return b.String(), err
	}
	if got, err := write(); err != nil || !strings.Contains(got, "root/in/sub/x") || !strings.Contains(got, "content of a") {
		t.Errorf("got %d bytes, %v, want the input's file", len(got), err)
	}
	if err := errors.Join(os.Rename(dir+"/a", dir+"/moved"), os.Symlink("other", dir+"/a")); err != nil {
		t.Fatal(err)
	}
	if got, err := write(); got != "" || err == nil || !strings.Contains(err.Error(), "was replaced") {
		t.Errorf("got %d bytes, %v, want only an error that the directory was replaced", len(got), err)
	}
}
