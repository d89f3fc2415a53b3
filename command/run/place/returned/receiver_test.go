package returned

import (
	"errors"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/job/project"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T, files map[string]string) {
	for name, content := range files {
		must(t, os.MkdirAll(filepath.Dir(name), 0o777))
		must(t, os.WriteFile(name, []byte(content), 0o666))
	}
}

func newTree(t *testing.T) *project.Tree {
	tree, err := project.New(nil)
	must(t, err)
	return tree
}

// submit creates a project in a new working directory, and returns the receiver of its run.
func submit(t *testing.T, files map[string]string) *Receiver {
	t.Chdir(t.TempDir())
	create(t, files)
	tree := newTree(t)
	must(t, project.NewBuilder(tree).AddProject(".", true))
	return NewReceiver(tree, func(string) {})
}

// download returns a file that a task has written.
func download(t *testing.T, p, content string) File {
	staged := t.TempDir() + "/file"
	must(t, os.WriteFile(staged, []byte(content), 0o644))
	return File{Path: p, Staged: staged, SHA256: content, Mode: 0o644}
}

func checkContent(t *testing.T, name, want string) {
	t.Helper()
	if got, _ := os.ReadFile(name); string(got) != want {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

// TestNameTakenAfterCheck: where case is ignored, the second of two returned files replaced the first.
func TestNameTakenAfterCheck(t *testing.T) {
	r := submit(t, nil)
	moves, err := r.Check(Task{}, []File{download(t, "a", "second")})
	must(t, err)
	create(t, map[string]string{"a": "first"})
	if _, kept := errors.AsType[*KeptError](r.Move(Task{}, moves)); !kept {
		t.Error("got no KeptError, want one")
	}
	checkContent(t, "a", "first")
}

// TestFailedMove: a link that could not be created cost the file in its place, and a returned database kept its old journal.
func TestFailedMove(t *testing.T) {
	r := submit(t, map[string]string{"db": "old", "db-wal": "old", "file": "mine"})
	task := Task{DeletedJournals: []string{"db-wal"}}
	moves, err := r.Check(task, []File{download(t, "db", "new"), {Path: "file", Link: strings.Repeat("x", 1<<16)}})
	must(t, err)
	if err := r.Move(task, moves); err == nil {
		t.Error("got no error, want one for the link")
	}
	for name, want := range map[string]string{"db": "new", "db-wal": "", "file": "mine"} {
		checkContent(t, name, want)
	}
}

// TestReturnedPathsAreConfined: a node cannot write where the command names nothing.
func TestReturnedPathsAreConfined(t *testing.T) {
	t.Chdir(t.TempDir())
	create(t, map[string]string{"w/f": "", "data/item": ""})
	t.Chdir("w")
	tree := newTree(t)
	_, err := project.NewBuilder(tree).AddItem("../data/item")
	must(t, err)
	for name, want := range map[string]bool{"w/new": true, "data/sub/new": true, "other": false, "../x": false, "/etc/x": false,
		"w/../../x": false, "w/link/x": false} {
		p, err := tree.Path(path.Dir(tree.WorkDir()) + "/" + name)
		if err == nil {
			_, err = NewReceiver(tree, nil).Check(Task{}, []File{{Path: "link", Link: path.Join("..", "..")}, {Path: p, Staged: "staged"}})
		}
		if got := err == nil; got != want {
			t.Errorf("%q: got %v, want it to be accepted: %t", name, err, want)
		}
	}
}

// TestUnchangedJournalStays: a database whose mode a task had changed lost the rows in its journal.
func TestUnchangedJournalStays(t *testing.T) {
	const database = "SQLite format 3\x00"
	r := submit(t, map[string]string{"db": database, "db-wal": "rows"})
	moves, err := r.Check(Task{}, []File{download(t, "db", database)})
	must(t, errors.Join(err, r.Move(Task{}, moves)))
	checkContent(t, "db-wal", "rows")
}
