package project

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// submit creates a project in a new working directory, and returns the receiver of its run.
func submit(t *testing.T, files map[string]string) *Receiver {
	t.Chdir(t.TempDir())
	create(t, files)
	tree := newTree(t)
	must(t, tree.AddProject(".", true))
	return tree.NewReceiver()
}

// download returns a file that a task has written.
func download(t *testing.T, p, content string) Returned {
	staged := t.TempDir() + "/file"
	must(t, os.WriteFile(staged, []byte(content), 0o644))
	return Returned{Path: p, Staged: staged, SHA256: content, Mode: 0o644}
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
	moves, err := r.Check(Task{}, []Returned{download(t, "a", "second")})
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
	moves, err := r.Check(task, []Returned{download(t, "db", "new"), {Path: "file", Link: strings.Repeat("x", 1<<16)}})
	must(t, err)
	if err := r.Move(task, moves); err == nil {
		t.Error("got no error, want one for the link")
	}
	for name, want := range map[string]string{"db": "new", "db-wal": "", "file": "mine"} {
		checkContent(t, name, want)
	}
}
