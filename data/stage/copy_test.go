package stage

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestDirectoryAtomsAreLikeCopies guards against links to directories that vanished in a split, and sparse files that were filled.
func TestDirectoryAtomsAreLikeCopies(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/s1/v2/model", "two")
	writeFile(t, dir+"/s1/disk.img", "x")
	writeFile(t, dir+"/s2/other", "")
	must(t, os.Truncate(dir+"/s1/disk.img", 8<<20))
	links := map[string]string{"current": "v2", "absolute": dir + "/s1/v2", "chain": "current", "v2/up": "../v2", "around": "../s1/v2"}
	for name, target := range links {
		must(t, os.Symlink(target, dir+"/s1/"+name))
	}
	inputs := []Input{{"in", "/in", openRooted(t, dir)}}
	for _, hardLinks := range []bool{true, false} {
		sh := shards(t, inputs, sheaf.Split{Glob: "/*/", BatchSize: 1})[0]
		tree, err := (&Stager{Links: hardLinks}).Stage(t.Context(), filepath.Join(t.TempDir(), "tree"), sh, inputs)
		must(t, err)
		staged := tree.Mounts[0].Host + "/s1/"
		for name := range links {
			if got, err := os.ReadFile(staged + name + "/model"); string(got) != "two" {
				t.Errorf("%s: got %q, %v; want the file behind the link", name, got, err)
			}
		}
		info, err := os.Stat(staged + "disk.img")
		must(t, err)
		if used := info.Sys().(*syscall.Stat_t).Blocks * 512; info.Size() != 8<<20 || used > 1<<20 {
			t.Errorf("got %d bytes, %d on the disk; want 8 MiB with holes", info.Size(), used)
		}
		must(t, tree.Verify())
	}
}
