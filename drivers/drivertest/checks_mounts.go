package drivertest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// writeTree writes files into a new directory that every user may read.
func writeTree(t *testing.T, files map[string]string) string {
	t.Helper()
	root := filepath.Join(t.TempDir(), "tree")
	for name, content := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(root, 0o755); err != nil {
		t.Fatal(err)
	}
	return root
}

// readTree reads a directory into the form that tree takes.
func readTree(t *testing.T, root string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		rel, _ := filepath.Rel(root, path)
		info, _ := d.Info()
		files[rel] = fmt.Sprintf("%v %s", info.Mode(), data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func listing(names ...string) string {
	slices.Sort(names)
	var b strings.Builder
	for _, n := range names {
		fmt.Fprintf(&b, "%q\n", n)
	}
	return b.String()
}

// testInputs gives two tasks different directories at the same paths. The mounts are several levels deep, in
// directories that don't exist on the host. Each task must see its own files and must not be able to change
// them.
func testInputs(t *testing.T, b *fixture) {
	for _, name := range []string{"one", "two"} {
		left := writeTree(t, map[string]string{name + ".txt": name, "sub/" + name: "below"})
		right := writeTree(t, map[string]string{"b-" + name: "right"})
		before := readTree(t, left)
		mounts := []*driverpb.Mount{
			{Source: left, Target: "/sheaf-suite/in/left", ReadOnly: true},
			{Source: right, Target: "/sheaf-suite/in/right", ReadOnly: true},
		}
		list := b.start(t, "list", "/sheaf-suite")
		list.Mounts = mounts
		// A sandbox may list the parent directories or only the mounts; the tree is the same.
		wantOut(t, b.succeed(t, list),
			listing("in/", "in/left/", "in/left/"+name+".txt", "in/left/sub/", "in/left/sub/"+name, "in/right/", "in/right/b-"+name))

		tamper := b.start(t, "tamper", "/sheaf-suite/in/left", name+".txt")
		tamper.Mounts = mounts
		wantOut(t, b.succeed(t, tamper), "")
		if after := readTree(t, left); fmt.Sprint(after) != fmt.Sprint(before) {
			t.Errorf("the input is now %q, was %q", after, before)
		}
	}
	if _, err := os.Lstat("/sheaf-suite"); err == nil {
		t.Error("a mount point was created on the host")
	}
}

// testReplacedInput replaces an input's directory, or its parent, with a link between two tasks.
func testReplacedInput(t *testing.T, b *fixture) {
	for _, replaced := range []string{"/a", "/a/in"} {
		root, err := filepath.EvalSymlinks(writeTree(t, map[string]string{"a/in/x": "checked"}))
		if err != nil {
			t.Fatal(err)
		}
		other := writeTree(t, map[string]string{"a/in/x": "other"})
		cat := func() *driverpb.Start {
			start := b.start(t, "cat", "/in/x")
			start.Mounts = []*driverpb.Mount{{Source: root + "/a/in", Target: "/in", ReadOnly: true, NoSymlinks: true}}
			return start
		}
		wantOut(t, b.succeed(t, cat()), "checked")
		if err := errors.Join(os.Rename(root+replaced, root+"/moved"), os.Symlink(other+replaced, root+replaced)); err != nil {
			t.Fatal(err)
		}
		if r := b.session.Run(cat()); !r.Exited.GetNotStarted() || !strings.Contains(r.Exited.GetError(), "was replaced") {
			t.Errorf("%s: got %v and stdout %q, want an error that the directory was replaced", replaced, r.Exited, r.Stdout)
		}
	}
	// The client's own directories may be reached through links.
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(writeTree(t, map[string]string{"in/x": "staged"}), link); err != nil {
		t.Fatal(err)
	}
	start := b.start(t, "cat", "/in/x")
	start.Mounts = []*driverpb.Mount{{Source: link + "/in", Target: "/in", ReadOnly: true}}
	wantOut(t, b.succeed(t, start), "staged")
}

func testHostileNames(t *testing.T, b *fixture) {
	names := []string{"new\nline", `quote"s'`, "-rf", " lead", "tab\t", "\xff\xfe not utf-8", "$HOME", "*", "é", strings.Repeat("n", 250),
		".hidden", "c:\\d"}
	files := map[string]string{}
	for _, n := range names {
		files[n] = "content of " + n
	}
	dir := writeTree(t, files)
	start := b.start(t, "list", "/in")
	start.Mounts = []*driverpb.Mount{{Source: dir, Target: "/in", ReadOnly: true}}
	wantOut(t, b.succeed(t, start), listing(names...))

	cat := b.start(t, "cat", "/in/new\nline")
	cat.Mounts = start.GetMounts()
	wantOut(t, b.succeed(t, cat), "content of new\nline")
}

// testTempFiles has tasks write a temporary file of the same name, concurrently and one after the other.
func testTempFiles(t *testing.T, b *fixture) {
	var ids []string
	for range 4 {
		start := b.start(t, "claim", "a/name")
		b.session.Start(start)
		ids = append(ids, start.GetExecution())
	}
	for _, id := range ids {
		wantExit(t, b.session.Wait(id), 0)
	}
	b.succeed(t, b.start(t, "claim", "a/name"))
}

func testOutputs(t *testing.T, b *fixture) {
	in, out := writeTree(t, map[string]string{"a": "input"}), writeTree(t, nil)
	start := b.start(t, "write", "/sheaf-out/deep/er/file", "made by the task")
	start.Mounts = []*driverpb.Mount{{Source: in, Target: "/in", ReadOnly: true}, {Source: out, Target: "/sheaf-out"}}
	b.succeed(t, start)
	data, err := os.ReadFile(filepath.Join(out, "deep/er/file"))
	if err != nil || string(data) != "made by the task" {
		t.Errorf("got output %q, %v, want the task's file", data, err)
	}
}
