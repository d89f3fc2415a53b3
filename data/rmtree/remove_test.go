//go:build linux

package rmtree_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
)

// TestTreeOfAllKinds: directories larger than one read, links and special files are deleted, and nothing outside is.
func TestTreeOfAllKinds(t *testing.T) {
	top := t.TempDir()
	tree, outside := filepath.Join(top, "tree"), filepath.Join(top, "outside")
	for _, dir := range []string{outside, tree + "/many", tree + "/a/b/c/d"} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3000 {
		if err := os.WriteFile(fmt.Sprintf("%s/many/a file with a long name %d", tree, i), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	kept := filepath.Join(outside, "f")
	err := errors.Join(os.WriteFile(kept, nil, 0o600), os.Symlink(outside, tree+"/a/link"), os.Symlink("nowhere", tree+"/a/b/dangling"),
		unix.Mkfifo(tree+"/a/pipe", 0o600), os.Symlink(outside, top+"/link"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{tree, top + "/link", top + "/missing"} {
		if err := rmtree.Tree(path); err != nil {
			t.Errorf("%s: %v", path, err)
		}
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is still there: %v", path, err)
		}
	}
	if _, err := os.Stat(kept); err != nil {
		t.Errorf("a file behind a link was deleted: %v", err)
	}
	if err := rmtree.Tree(outside + "/."); err == nil {
		t.Error(`a path that ends with "." was accepted`)
	}
}

// BenchmarkTree deletes the directories of an execution with ten input files, which costs part of each partition.
func BenchmarkTree(b *testing.B) {
	for name, remove := range map[string]func(string) error{"rmtree": rmtree.Tree, "os": os.RemoveAll} {
		b.Run(name, func(b *testing.B) {
			top := b.TempDir()
			b.ReportAllocs()
			for b.Loop() {
				b.StopTimer()
				for _, dir := range []string{"scratch", "shard", "in0"} {
					if err := os.MkdirAll(top+"/1.1/"+dir, 0o755); err != nil {
						b.Fatal(err)
					}
				}
				for i := range 10 {
					if err := os.WriteFile(fmt.Sprintf("%s/1.1/in0/f%d", top, i), nil, 0o600); err != nil {
						b.Fatal(err)
					}
				}
				b.StartTimer()
				if err := remove(top + "/1.1"); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
