package stage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/data/inotify"
)

// TestWatch: every kind of change is found by the next check, with and without inotify, and a new link elsewhere is no change.
func TestWatch(t *testing.T) {
	for name, change := range map[string]func(file string) error{
		"write":  func(file string) error { return os.WriteFile(file, []byte("x"), 0o644) },
		"touch":  func(file string) error { return os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0)) },
		"chmod":  func(file string) error { return os.Chmod(file, 0o700) },
		"remove": os.Remove,
		"rename": func(file string) error { return os.Rename(file, file+".old") },
		"add":    func(file string) error { return os.Mkdir(file+".index", 0o755) },
	} {
		for _, files := range []int{1, 2 * inotify.MaxScannedEntries} {
			dir := t.TempDir()
			err := os.Mkdir(filepath.Join(dir, "sub"), 0o755)
			for i := range files {
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, "sub", fmt.Sprint(i)), nil, 0o644))
			}
			w, watchErr := NewWatch([]Mount{{Host: dir, Target: "/ref"}}, false)
			if err = errors.Join(err, watchErr); err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(dir, "sub", "0")
			if err := errors.Join(os.Link(file, filepath.Join(t.TempDir(), "link")), w.Check()); err != nil {
				t.Fatal(err)
			}
			w.nextScan = time.Now().Add(time.Hour)
			if err := change(file); err != nil {
				t.Fatal(err)
			}
			if err := w.Check(); err == nil || !strings.Contains(err.Error(), "/ref/sub/0") {
				t.Errorf("%s among %d files: got %v, want an error that names the file", name, files, err)
			}
			w.Close()
		}
	}
}

// TestWatchOfCopies: cp -p onto a shared copy spoiled later partitions unnoticed. A new link is no change.
func TestWatchOfCopies(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/db", "AAAA")
	info, err := os.Stat(dir + "/db")
	must(t, err)
	w, err := NewWatch([]Mount{{Host: dir, Target: "/ref"}}, true)
	must(t, err)
	defer w.Close()
	must(t, os.Link(dir+"/db", t.TempDir()+"/link"))
	must(t, w.Check())
	time.Sleep(20 * time.Millisecond) // change times are coarse
	writeFile(t, dir+"/db", "BBBB")
	must(t, os.Chtimes(dir+"/db", info.ModTime(), info.ModTime()))
	if w.Check() == nil {
		t.Error("got no error, want one about the change")
	}
}
