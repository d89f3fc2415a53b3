package workspace

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/data/inotify"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// newTemplate returns a template with a few files, and as many that no task touches.
func newTemplate(t *testing.T, padding int) *Template {
	dir := t.TempDir()
	shell(t, dir, fmt.Sprintf(`mkdir -p project/a/a project/b project/pad shared/big; cd project
		for f in a/a/a a/a/b a/b b/a c; do echo $f >$f; done; chmod +x c; ln -s a/a link; echo weights >../shared/big/model
		i=0; while [ $i -lt %d ]; do : >pad/$i; i=$((i+1)); done`, padding))
	template, err := NewTemplate(dir+"/project", dir+"/shared", "")
	must(t, err)
	return template
}

func newTree(t *testing.T, template *Template) *Tree {
	tree, err := New(t.Context(), filepath.Join(t.TempDir(), "tree"), template)
	must(t, err)
	t.Cleanup(func() { must(t, tree.Remove()) })
	return tree
}

const directory = "directory"

// snapshot describes each entry below a directory, except for caches.
func snapshot(t *testing.T, root string) map[string]string {
	entries := map[string]string{}
	must(t, filepath.WalkDir(root, func(host string, d fs.DirEntry, err error) error {
		if err != nil || sheaf.IsCache(d.Name()) {
			return err
		}
		p, _ := filepath.Rel(root, host)
		switch info, _ := d.Info(); {
		case strings.Contains(p, "__pycache__"):
		case d.IsDir():
			entries[p] = directory
		case d.Type() == fs.ModeSymlink:
			target, _ := os.Readlink(host)
			entries[p] = "link to " + target
		default:
			data, _ := os.ReadFile(host)
			entries[p] = fmt.Sprintf("%v %q", info.Mode(), data)
		}
		return nil
	}))
	return entries
}

// collect returns the files and links of a tree's output, and its other changes.
func collect(t *testing.T, tree *Tree) (map[string]string, sheaf.WorkspaceChanges) {
	out := t.TempDir()
	must(t, tree.Collect(t.Context(), out))
	var changes sheaf.WorkspaceChanges
	if data, err := os.ReadFile(path.Join(out, sheaf.WorkspaceChangesFile)); err == nil {
		must(t, errors.Join(json.Unmarshal(data, &changes), os.Remove(path.Join(out, sheaf.WorkspaceChangesFile))))
	}
	must(t, filepath.WalkDir(out, func(host string, d fs.DirEntry, err error) error {
		if err == nil && sheaf.IsCache(d.Name()) {
			return fmt.Errorf("the output has %s", host)
		}
		return err
	}))
	got := snapshot(t, out)
	for _, l := range changes.Links {
		got[string(l.Path)] = "link to " + string(l.Target)
	}
	for _, d := range changes.Dirs {
		got[string(d)] = directory
	}
	return got, changes
}

// act does one thing that a task might do, and describes it. Most acts fail on most paths, which is part of the test.
func act(r *rand.Rand, dir, outside string) string {
	name := func() string {
		parts := make([]string, 1+r.IntN(3))
		for i := range parts {
			parts[i] = []string{"a", "a", "b", "c", "new"}[r.IntN(5)]
		}
		return path.Join(parts...)
	}
	p, q, kind := name(), name(), r.IntN(12)
	from, to := path.Join(dir, p), path.Join(dir, q)
	overwrite := func(host string) {
		if f, err := os.OpenFile(host, os.O_WRONLY, 0); err == nil {
			_, _ = f.Write([]byte{byte('A' + r.IntN(26))})
			_ = f.Close()
		}
	}
	switch kind {
	case 0:
		_ = os.WriteFile(from, fmt.Append(nil, r.Int()), 0o644)
	case 1: // keeps the size
		overwrite(from)
	case 2:
		_ = os.RemoveAll(from)
	case 3:
		_ = os.MkdirAll(from, 0o755)
	case 4, 5:
		_ = os.Rename(from, to)
	case 6:
		_ = os.Symlink(path.Base(q), from)
	case 7:
		_ = os.Link(from, to)
	case 8: // through a name that no directory of the tree has
		if info, err := os.Lstat(from); err == nil && info.Mode().IsRegular() && os.Link(from, outside) == nil {
			overwrite(outside)
			_ = os.Remove(outside)
		}
	case 9:
		_ = os.Chmod(from, 0o700)
	case 10:
		_ = os.Mkdir(from+"/__pycache__", 0o755)
		_ = os.WriteFile(from+"/__pycache__/m.pyc", nil, 0o644)
	case 11: // the new directory often gets the inode number of the old one
		_ = os.RemoveAll(from)
		_ = os.Mkdir(from, 0o755)
	}
	return fmt.Sprintf("%d(%s %s)", kind, p, q)
}

// TestRandomTasks: whatever tasks do, their output has all changes, and the next task finds none of them.
func TestRandomTasks(t *testing.T) {
	for _, padding := range []int{0, inotify.MaxScannedEntries} {
		template, r, outside := newTemplate(t, padding), seeded.Rand(1, uint64(padding)), t.TempDir()+"/link"
		tree := newTree(t, template)
		pristine := snapshot(t, tree.dir)
		for partition := range 300 {
			if items := t.TempDir(); r.IntN(2) == 0 {
				must(t, os.MkdirAll(items+"/new/a", 0o755))
				for _, p := range []string{"c", "new/a/a", "new/b"} {
					must(t, os.WriteFile(path.Join(items, p), []byte("item"), 0o444))
				}
				must(t, errors.Join(tree.Add(items), tree.Mkdir("link/new/a")))
			}
			before := snapshot(t, tree.dir)
			var acts []string
			for range r.IntN(12) {
				acts = append(acts, act(r, tree.dir, outside))
			}
			after := snapshot(t, tree.dir)
			got, changes := collect(t, tree)
			checkOutput(t, before, after, got, changes)
			if len(acts) == 0 && len(got) > 1 { // its root
				t.Errorf("got %v, want no output", got)
			}
			must(t, tree.Reset())
			if now := snapshot(t, tree.dir); !maps.Equal(now, pristine) {
				t.Errorf("after the reset:\ngot  %v\nwant %v", now, pristine)
			}
			if t.Failed() {
				t.Fatalf("padding %d, partition %d: %v", padding, partition, acts)
			}
		}
		if watched := tree.watcher.events != nil; watched != (padding > 0) {
			t.Errorf("padding %d: got inotify %t, want the opposite", padding, watched)
		}
	}
}

func checkOutput(t *testing.T, before, after, got map[string]string, changes sheaf.WorkspaceChanges) {
	for p, want := range after {
		implied := want == directory && slices.ContainsFunc(slices.Collect(maps.Keys(got)), func(q string) bool {
			return strings.HasPrefix(q, p+"/")
		})
		if want != before[p] && got[p] != want && !implied {
			t.Errorf("%s: got %q, want %q", p, got[p], want)
		}
	}
	for p, entry := range got {
		if entry != after[p] || strings.HasPrefix(p, "pad") || strings.HasPrefix(p, "big") {
			t.Errorf("%s: got %q, which the task has not written", p, entry)
		}
	}
	deleted := 0
	for p, entry := range before {
		if entry != directory && (after[p] == "" || after[p] == directory) {
			deleted++
		}
		if entry == directory && after[p] != directory &&
			!slices.ContainsFunc(slices.Collect(maps.Keys(before)), func(q string) bool { return path.Dir(q) == p }) {
			deleted++
		}
	}
	if changes.Deleted != deleted {
		t.Errorf("got %d deletions, want %d", changes.Deleted, deleted)
	}
}

// TestUnusualTasks: the tree is as new after each of these.
func TestUnusualTasks(t *testing.T) {
	for script, want := range map[string]string{
		`cat c a/b big/model >/dev/null; : >>c; mkfifo pipe`: "",
		`rm -r "$PWD"`: "",
		`mkdir d; echo >d/f; chmod 0 d a; chmod 500 .`: "d d/f",
		`mv big/model m`:                                    "m",
		`echo >big/x; mv -f big/x big/model`:                "big big/model",
		`ln -s "$PWD/a/b" b/abs; [ -e b/abs ]`:              "b/abs",
		`ln -s /run/sheaf-work/a/b b/abs`:                   "b/abs", // in a container
		`touch -r c t; echo C >c; touch -r t c; rm t`:       "c",
		`seq 20000 | xargs touch; echo >c; rm -f -- [0-9]*`: "c", // more events than the kernel queues
	} {
		tree := newTree(t, newTemplate(t, inotify.MaxScannedEntries))
		pristine := snapshot(t, tree.dir)
		for range 2 {
			ctime := tree.placed["c"].ctime
			for time.Since(time.Unix(0, ctime)) < clockTick(ctime) { // or the file system's clock may not have moved
				time.Sleep(time.Millisecond)
			}
			shell(t, tree.dir, script)
			got, _ := collect(t, tree)
			delete(got, ".")
			if names := strings.Join(slices.Sorted(maps.Keys(got)), " "); names != want {
				t.Errorf("%s: got %q, want %q", script, names, want)
			}
			if link := got["b/abs"]; link != "" && link != "link to ../a/b" {
				t.Errorf("%s: got %q, want a relative link", script, link)
			}
			must(t, tree.Reset())
			if now := snapshot(t, tree.dir); !maps.Equal(now, pristine) {
				t.Errorf("%s: after the reset:\ngot  %v\nwant %v", script, now, pristine)
			}
			if strings.HasPrefix(script, "seq") {
				break
			}
		}
	}
}

// TestDirectoryAttributes: each task finds the listed mode and time, and restoring them does not make the next one compare everything.
func TestDirectoryAttributes(t *testing.T) {
	const modified = 1e18
	template := newTemplate(t, inotify.MaxScannedEntries)
	template.hasTimes, template.listed["b"] = true, sheaf.WorkspaceMode{Mode: 0o577, Modified: modified}
	tree := newTree(t, template)
	for _, test := range []struct {
		script       string
		modes, times int
	}{{"true", 0, 0}, {"chmod 700 b; rm b/a", 1, 1}, {"touch -m -d @5 b", 0, 1}, {"echo >b/a", 0, 0}, {"true", 0, 0}} {
		info, err := os.Stat(tree.dir + "/b")
		if must(t, err); info.Mode().Perm() != 0o577 || info.ModTime().UnixNano() != modified {
			t.Errorf("before %s: got %v and %v, want those of the list", test.script, info.Mode(), info.ModTime())
		}
		shell(t, tree.dir, test.script)
		if tree.watcher.read(); tree.watcher.changed["b"] {
			t.Errorf("%s: got an event that causes a full comparison, want none", test.script)
		}
		if _, changes := collect(t, tree); len(changes.ChangedDirs) != test.modes || len(changes.DirTimes) != test.times {
			t.Errorf("%s: got %+v, want %d modes and %d times", test.script, changes, test.modes, test.times)
		}
		must(t, tree.Reset())
	}
}

// TestWrittenAbove: what a task writes above the root is reported, and the next task does not find it.
func TestWrittenAbove(t *testing.T) {
	tree := newTree(t, newTemplate(t, 0))
	for _, test := range [][2]string{{"mkdir ../res; cp c ../res", "../res"}, {"cp c ../../c", "../../c"}, {"true", ""}} {
		shell(t, tree.dir, test[0])
		if _, changes := collect(t, tree); string(changes.Above) != test[1] {
			t.Errorf("%s: got %q, want %q", test[0], changes.Above, test[1])
		}
		must(t, tree.Reset())
	}
}

// TestChangesBeforeKeep: deletions count once, and every output names one.
func TestChangesBeforeKeep(t *testing.T) {
	for _, padding := range []int{0, inotify.MaxScannedEntries} {
		for script, want := range map[string]string{
			"true":             `0 "" [] 0, 0 "" [] 0, `,
			"rm -r a; mkdir a": `3 "a/a/a" [] 0, 0 "a/a/a" [] 0, `,
			"mv c d":           `1 "c" [d] 0, 0 "c" [d] 0, `,
			"chmod 600 a/b":    `0 "" [a/b] 0, 0 "" [a/b] 0, `,
			"chmod 700 b":      `0 "" [] 1, 0 "" [] 0, `,
		} {
			tree, got := newTree(t, newTemplate(t, padding)), ""
			shell(t, tree.dir, script)
			must(t, tree.Keep(t.Context()))
			for range 2 {
				_, c := collect(t, tree)
				got += fmt.Sprintf("%d %q %s %d, ", c.Deleted, c.FirstDeleted, c.Kept, len(c.ChangedDirs))
				must(t, tree.Reset())
			}
			if got != want {
				t.Errorf("padding %d, %s: got %s, want %s", padding, script, got, want)
			}
		}
	}
}

// TestSharedFileChanged: no tree that may have seen the change has an output.
func TestSharedFileChanged(t *testing.T) {
	for _, padding := range []int{0, inotify.MaxScannedEntries} {
		template := newTemplate(t, padding)
		writer, reader := newTree(t, template), newTree(t, template)
		shell(t, writer.dir, "echo more >>big/model; rm big/model")
		dir := filepath.Join(t.TempDir(), "late")
		_, late := New(t.Context(), dir, template)
		for name, err := range map[string]error{"writer": writer.Collect(t.Context(), t.TempDir()),
			"reader": reader.Collect(t.Context(), t.TempDir()), "new tree": late} {
			if !errors.Is(err, ErrSharedChanged) {
				t.Errorf("padding %d, %s: got %v, want %v", padding, name, err, ErrSharedChanged)
			}
		}
	}
}
