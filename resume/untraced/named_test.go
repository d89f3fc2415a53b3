package untraced

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/resume/runpath"
)

// enterProject changes to a new directory with some files, and returns the paths of a command with -o out.
func enterProject(t *testing.T, files ...string) *runpath.Paths {
	t.Helper()
	state := filepath.Join(t.TempDir(), "sheaf", "runs", "state")
	t.Chdir(t.TempDir())
	for _, name := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return runpath.New(nil, "out", state)
}

func TestFindExpandsLikeAShell(t *testing.T) {
	paths := enterProject(t, "a.txt", "b.txt", "b.csv", ".hidden.txt", "ref/x/one", "ref/y/one", "ref/y/two", "odd*name")
	for glob, want := range map[string][]string{
		"a.txt":     {"a.txt"},
		"*.txt":     {"a.txt", "b.txt"},
		".*.txt":    {".hidden.txt"},
		"[!a].*":    {"b.csv", "b.txt"},
		"ref/*/one": {"ref/x/one", "ref/y/one"},
		"ref":       {"ref/x/one", "ref/y/one", "ref/y/two"},
		`odd\*name`: {"odd*name"},
		"missing*":  nil,
	} {
		var got []string
		for _, f := range NewNamedFinder(paths).Find(glob).All {
			got = append(got, f.Path)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", glob, got, want)
		}
	}
}

func TestWalkProjectLeavesOutWhatIsNotTheUsers(t *testing.T) {
	paths := enterProject(t, "main.py", "lib/util.py", "out/result.py", ".git/hook.sh", "env/pyvenv.cfg", "env/lib/site.py")
	if err := os.Symlink("..", "lib/cycle"); err != nil {
		t.Fatal(err)
	}
	var got []string
	for path := range WalkProject(paths, nil) {
		got = append(got, path)
	}
	if want := []string{"main.py", "lib/util.py"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
