package outdir

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// shell runs a script in a directory.
func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: got %v, %s, want success", script, err, out)
	}
}

// tree returns the content of each file below a directory, and "/" for empty directories.
func tree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		delete(files, filepath.Dir(name))
		content, _ := os.ReadFile(filepath.Join(dir, name))
		if files[name] = strings.TrimSpace(string(content)); e.IsDir() {
			files[name] = "/"
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func open(t *testing.T, path string) *Dir {
	t.Helper()
	d := New(path)
	if err := d.OpenForTasks(false); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d
}

// attempt runs a script in a partition's staging directory.
func attempt(t *testing.T, d *Dir, partition int, name, script string) {
	t.Helper()
	if err := d.Prepare(partition, filepath.Dir(name)); err != nil {
		t.Fatal(err)
	}
	shell(t, d.Staging(partition), script)
}

func TestCommit(t *testing.T) {
	type files = map[string]string
	for name, c := range map[string]struct {
		before, task string
		want         files
		wantErr      string
	}{
		"siblings":        {"", "echo 1 >a/b/x; echo 2 >a/b/x.bam; echo 3 >top", files{"a/b/x": "1", "a/b/x.bam": "2", "top": "3"}, ""},
		"nothing written": {"", "true", files{}, ""},
		"empty directory": {"", "mkdir a/b/x", files{"a/b/x": "/"}, ""},
		"replace and keep": {"mkdir -p a/b/x; echo 0 >a/b/x/1; echo 0 >a/b/x/2", "mkdir a/b/x; echo 1 >a/b/x/1",
			files{"a/b/x/1": "1", "a/b/x/2": "0"}, ""},
		"read-only":     {"mkdir -p a/b/x", "mkdir a/b/x; echo 1 >a/b/x/1; chmod 500 a/b/x", files{"a/b/x/1": "1"}, ""},
		"relative link": {"echo 0 >../in", "ln -sr ../in a/b/x", files{"a/b/x": "0"}, ""},
		"absolute link": {"", "echo 1 >y; ln -s $PWD/y a/b/x", files{"a/b/x": "1", "y": "1"}, ""},
		"file on dir":   {"mkdir -p a/b/x", "echo 1 >a/b/a; echo 1 >a/b/x", files{"a/b/x": "/"}, "a directory of that name"},
		"dir on file":   {"echo 0 >a", "echo 1 >a/b/x", files{"a": "0"}, "a file of that name"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "out")
			d := open(t, dir)
			shell(t, dir, c.before)
			attempt(t, d, 0, "a/b/x", "echo half >a/b/x.tmp")
			attempt(t, d, 0, "a/b/x", c.task)
			if _, err := d.Commit(0, "a/b/x"); (err == nil) != (c.wantErr == "") ||
				err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("got %v, want %q", err, c.wantErr)
			}
			if err := d.Close(); err != nil || !maps.Equal(tree(t, dir), c.want) {
				t.Errorf("got %v, %v, want %v", tree(t, dir), err, c.want)
			}
		})
	}
}

func TestConflicts(t *testing.T) {
	t.Chdir(t.TempDir())
	shell(t, ".",
		"mkdir -p out/d; echo 0 >out/item; echo 0 >out/target; echo 0 >out/d/x; ln -s out/target link; ln -s out alias; ln -s d out/e")
	d := open(t, "out")
	for _, item := range []string{"alias/item", "link", "out/d/x"} {
		d.Protect(item)
	}
	attempt(t, d, 0, "first", "echo 0 >first")
	if _, err := d.Commit(0, "first"); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int{"item": Item, "target": Item, "e/x": Item, "first": 0} {
		attempt(t, d, 1, name, "echo 1 >"+name)
		_, err := d.Commit(1, name)
		if conflict, ok := errors.AsType[*ConflictError](err); !ok || conflict.Owner != want {
			t.Errorf("%s: got %v, want a conflict with owner %d", name, err, want)
		}
		if got, _ := os.ReadFile("out/" + name); string(got) != "0\n" {
			t.Errorf("%s: got %q, want it unchanged", name, got)
		}
	}
}

func TestOpenRemovesOnlyAbandonedStaging(t *testing.T) {
	dir := t.TempDir()
	alive, dead := open(t, dir), open(t, dir)
	attempt(t, alive, 0, "x", "echo 1 >x")
	attempt(t, dead, 0, "y", "echo half >y")
	if err := dead.lock.Close(); err != nil { // as kill -9 does
		t.Fatal(err)
	}
	if err := open(t, dir).Close(); err != nil {
		t.Fatal(err)
	}
	_, err := alive.Commit(0, "x")
	if err = errors.Join(err, alive.Close()); err != nil || !maps.Equal(tree(t, dir), map[string]string{"x": "1"}) {
		t.Errorf("got %v, %v, want only x", tree(t, dir), err)
	}
}
