package beneath

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// newTrees returns a tree with the file a/b/file, and another directory with b/file.
func newTrees(t *testing.T) (tree, other string) {
	tree, other = t.TempDir(), t.TempDir()
	if err := errors.Join(os.MkdirAll(tree+"/a/b", 0o755), os.Mkdir(other+"/b", 0o755), os.WriteFile(tree+"/a/b/file", nil, 0o600),
		os.WriteFile(other+"/b/file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	return tree, other
}

func TestRootFollowsNoLinks(t *testing.T) {
	tree, other := newTrees(t)
	root, err := OpenRoot(tree)
	if err := errors.Join(err, os.Symlink(other, tree+"/link"), os.Symlink(other+"/b/file", tree+"/a/link")); err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for p, wantErr := range map[string]bool{"a/b/file": false, "link/b/file": true, "a/link": true, "../002/b/file": true} {
		if err := root.At(p).Chmod(0o644); (err != nil) != wantErr {
			t.Errorf("chmod %s: got %v, want an error: %t", p, err, wantErr)
		}
	}
	for p, wantErr := range map[string]bool{"a/b": false, "link/b": true, "link": true} {
		fd, err := openEach(root.fd, p)
		if _ = unix.Close(fd); (err != nil) != wantErr {
			t.Errorf("open %s without openat2: got %v, want an error: %t", p, err, wantErr)
		}
	}
}

func TestWalkStaysInItsTree(t *testing.T) {
	for _, replaceAt := range []string{"/a", "/a/b"} {
		tree, other := newTrees(t)
		err := Walk(tree, func(e Entry, kind fs.FileMode) error {
			if strings.HasSuffix(e.Path, replaceAt) {
				if err := errors.Join(os.Rename(tree+"/a", tree+"/old"), os.Symlink(other, tree+"/a")); err != nil {
					t.Fatal(err)
				}
			}
			if kind.IsRegular() {
				return e.Chmod(0o666)
			}
			return nil
		})
		if info, statErr := os.Stat(other + "/b/file"); statErr != nil || info.Mode() != 0o600 || (err != nil) != (replaceAt == "/a") {
			t.Errorf("a link placed at %s: got %v and %v, want the other file unchanged", replaceAt, info, errors.Join(err, statErr))
		}
	}
}
