package publish_test

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/sheaf"
)

// TestOnlyOwnFilesAreDeleted guards against a run that deleted the user's files in the directory with its ID, and against a
// second run with that ID that mixed its files with the first one's.
func TestOnlyOwnFilesAreDeleted(t *testing.T) {
	dir := t.TempDir()
	userFiles := map[string]string{"r/README": "1", "r/photos/a.jpg": "2", "r/1/notes": "3", "r/2024/a.jpg": "4", "r/01/outputs/x": "5"}
	for name, content := range userFiles {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
	}
	must(t, os.Mkdir(dir+"/r/empty", 0o755))
	p, err := publish.Config{Dirs: []string{dir}}.Open("file://" + dir)
	must(t, err)
	defer p.Close()
	for _, step := range []struct {
		attempt uint32
		file    string
	}{{1, "first"}, {1, "namesake"}, {2, "retried"}} {
		r := &result{}
		r.add(sheaf.File{Path: step.file}, "x"+strings.Repeat("\x00", 2<<20))
		in := r.input(t, step.attempt)
		in.Result = step.file
		must(t, put(t.Context(), p, in))
		must(t, publish.Finish(t.Context(), p, "r", step.attempt, in.Result))
		must(t, publish.Discard(t.Context(), p, "r", 2024))
		must(t, publish.Sweep(t.Context(), p, "r"))
		found := tree(t, dir)
		for name, content := range userFiles {
			if found[name] != content {
				t.Errorf("%s: got %q in %s, want %q", step.file, found[name], name, content)
			}
		}
		maps.DeleteFunc(found, func(name, _ string) bool { return !strings.Contains(name, "/outputs/o/") })
		got := names(found)
		if len(got) != 1 || filepath.Base(got[0]) != step.file {
			t.Fatalf("got the outputs %q, want only %s", got, step.file)
		}
		info, err := os.Stat(filepath.Join(dir, got[0]))
		must(t, err)
		if used := info.Sys().(*syscall.Stat_t).Blocks * 512; info.Size() != 2<<20+1 || used > 1<<20 {
			t.Errorf("got %d bytes, %d on the disk; want 2 MiB with holes", info.Size(), used)
		}
	}
	_, err = os.Stat(dir + "/r/empty")
	must(t, err)
}
