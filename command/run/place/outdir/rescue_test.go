package outdir

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// keptDirs returns the paths that match a pattern below the directory of any command.
func keptDirs(out, pattern string) []string {
	paths, _ := filepath.Glob(out + "/.sheaf-kept-files/*" + pattern)
	return paths
}

// TestRescueFromSharedAttempts: on a shared file system, each attempt has a directory of its own until the run ends.
func TestRescueFromSharedAttempts(t *testing.T) {
	t.Chdir(t.TempDir())
	shell(t, ".", `mkdir in; echo 1 >"in/a $(printf '\377')"; echo 2 >in/b; echo 3 >in/c; echo 4 >in/d`)
	d := open(t, "out")
	items := [][]string{{"in/d"}, {"no file", "in/a \xff", "in/b"}, {"in/c"}}
	find := func(partition int) (files ItemFiles) {
		for _, path := range items[partition] {
			if info, err := os.Lstat(path); err == nil {
				files.Items = append(files.Items, Found(path, info))
			}
		}
		return files
	}
	if err := d.RecordItems(len(items), find); err != nil {
		t.Fatal(err)
	}
	shell(t, ".", "a="+d.AttemptPrefix()+" z="+TaskSuffix+`; mkdir ${a}0-1$z ${a}1-1$z ${a}2-3$z; cp in/d ${a}0-1$z
		mv in/a* in/b ${a}1-1$z; cp in/c ${a}2-3$z; rm in/c`)
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if restored := d.Restored(); len(restored) != 2 {
		t.Errorf("got %q restored, want a and b", restored)
	}
	kept := keptDirs("out", "/attempt-*")
	if len(kept) != 1 || !strings.HasSuffix(kept[0], "/attempt-2-3") || !maps.Equal(tree(t, kept[0]), map[string]string{"c": "3"}) {
		t.Errorf("got %q kept, want one directory with only c", kept)
	}
}

func FuzzItemFiles(f *testing.F) {
	f.Add("a +\n\xff", int64(-1), `+"b" 1 2 3 0 `)
	f.Fuzz(func(t *testing.T, path string, modified int64, rest string) {
		got, want := parseItemFiles(fmt.Sprintf(itemFormat, path, 1, 2, modified)+rest), FoundFile{path, identity{1, 2, modified}}
		if len(got.Items) == 0 || got.Items[0] != want {
			t.Errorf("got %v, want it to begin with %v", got, want)
		}
	})
}
