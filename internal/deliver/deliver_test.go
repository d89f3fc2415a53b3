package deliver

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// replacing returns the change that replaces what a name has now by its staged file.
func replacing(name string, keep Reason) Change {
	seen, _ := os.Lstat("out/" + name)
	return Change{Name: name, Staged: "stage/" + name, Seen: seen, Keep: keep}
}

// keptContents returns the sorted contents of the kept files that match a pattern.
func keptContents(t *testing.T, pattern string) (contents []string) {
	paths, err := filepath.Glob("out/" + workdir.KeptDir + "*/*/" + pattern)
	must(t, err)
	for _, path := range paths {
		content, err := os.ReadFile(path)
		must(t, err)
		contents = append(contents, string(content))
	}
	slices.Sort(contents)
	return contents
}

func TestUndisturbedRepetitionKeepsNothing(t *testing.T) {
	files := map[string]string{}
	for _, dir := range []string{"out/d/", "stage/d/"} {
		files[dir+"a"], files[dir+"x.db"], files[dir+"x.db-wal"] = dir, "SQLite format 3\x00"+dir, "data "+dir
	}
	files["out/d/x.db-shm"] = "index"
	t.Chdir(treetest.Write(t, files))
	d := New(Host, "out")
	must(t, d.Apply(replacing("d/a", ""), replacing("d/x.db-wal", ""), replacing("d/x.db", "")))
	var got []string
	must(t, fs.WalkDir(os.DirFS("out"), ".", func(name string, _ fs.DirEntry, err error) error {
		got = append(got, name)
		return err
	}))
	if want := []string{".", "d", "d/a", "d/x.db", "d/x.db-wal"}; !slices.Equal(got, want) || d.Report() != nil {
		t.Errorf("got %q and the warnings %q, want %q and none", got, d.Report(), want)
	}
}

type renameCounter struct {
	FS
	renames int
}

func (c *renameCounter) Rename(from, to string) error {
	c.renames++
	return c.FS.Rename(from, to)
}

func TestNewDirectoryMovesWithOneRename(t *testing.T) {
	t.Chdir(treetest.Write(t, map[string]string{"out/other": "", "stage/d/a": "a", "stage/d/e/b": "b"}))
	fsys := &renameCounter{FS: Host}
	must(t, New(fsys, "out").Apply(replacing("d", "")))
	if _, err := os.Stat("out/d/e/b"); err != nil || fsys.renames != 1 {
		t.Errorf("got %v after %d renames, want the file after 1", err, fsys.renames)
	}
}

// TestEachContentIsKeptOnce keeps one name in several commands.
func TestEachContentIsKeptOnce(t *testing.T) {
	t.Chdir(treetest.Write(t, map[string]string{"out/.sheaf-replaced-edited-1/notes": "zero"}))
	for _, content := range []string{"zero", "one", "two", "one"} {
		must(t, os.WriteFile("out/notes", []byte(content), 0o600))
		seen, err := os.Lstat("out/notes")
		must(t, errors.Join(err, New(Host, "out").Apply(Change{Name: "notes", Seen: seen, Keep: Edited})))
	}
	if got := keptContents(t, "notes"); !slices.Equal(got, []string{"one", "two"}) {
		t.Errorf("got copies of %q, want one and two", got)
	}
}

func TestKeptFilesStayInTheirDirectory(t *testing.T) {
	t.Chdir(treetest.Write(t, map[string]string{"out/" + workdir.KeptDir: "-> ../elsewhere", "elsewhere/x": "", "data/a": "outside"}))
	must(t, New(Host, "out").Copy("../data/a", Original))
	wd, err := os.Getwd()
	must(t, err)
	entries, err := os.ReadDir("elsewhere")
	if got := keptContents(t, wd[1:]+"/data/a"); !slices.Equal(got, []string{"outside"}) || err != nil || len(entries) != 1 {
		t.Errorf("got %q, and behind the link %v (%v), want one copy, and nothing new there", got, entries, err)
	}
}

func TestReminders(t *testing.T) {
	const kept = workdir.KeptDir + "/1/"
	for _, c := range []struct{ file, why, want string }{
		{kept + "d/a", `edited "d/a": x`, ""},
		{kept + "d/a", `edited "d": x`, ""},
		{kept + "d/a", `database "d/a": x`, "databases have moved"},
		{kept + "d/a", `edited "d/b": x`, "outputs have replaced"},
		{kept + "d/a", `future "d/a": x`, "outputs have replaced"},
		{kept + ignoreFile, `database "d/a": x`, ""},
		{".sheaf-replaced-edited-1/a", "", ""},
		{".sheaf-replaced-1/" + whyFile, "", "outputs have replaced"},
		{".sheaf-kept-1/0/a", "", "the input of unfinished tasks"},
		{".sheaf-above-1/up/a", "", "files that tasks wrote outside"},
	} {
		got := Reminders(treetest.Write(t, map[string]string{c.file: "x", kept + whyFile: c.why}))
		if len(got) != min(len(c.want), 1) || c.want != "" && !strings.HasPrefix(got[0], c.want) {
			t.Errorf("%s with the line %s: got %q, want %q", c.file, c.why, got, c.want)
		}
	}
}

func FuzzReasons(f *testing.F) {
	f.Add("a \"b\":\n\xff", `open "c`)
	f.Fuzz(func(t *testing.T, name, rest string) {
		found := parseReasons(strings.NewReader(fmt.Sprintf("%s %q: why\n", Edited, name) + rest))
		if len(name) < 4096 && found[name] == "" {
			t.Errorf("got %q, want a reason for %q", found, name)
		}
	})
}
