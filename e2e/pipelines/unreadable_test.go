package pipelines

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestUnreadableDirectory: a directory such as lost+found fails only the jobs that need it, and never looks empty.
func TestUnreadableDirectory(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("in/a.txt", "first\n")
	p.write("in/private/b.txt", "second\n")
	p.write("outside", "")
	chmod := func(mode os.FileMode) {
		if err := os.Chmod(filepath.Join(p.dir, "in/private"), mode); err != nil {
			t.Fatal(err)
		}
	}
	defer chmod(0o700)
	check := func(body string, code int, want string) {
		t.Helper()
		p.write("p.hcl", "job \"j\" {\ninput \"in\" { source = \"in\" }\n"+body+"\n}")
		if got := p.run("state", code, "run", "p.hcl"); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
	const optional = `shell = "cat in/a.txt in/*/b.txt || true"`
	chmod(0)
	check(optional, 0, "first\n")
	check("split { glob = \"**/*.txt\" }\n"+optional, 3, `list "private": permission denied`)
	if err := os.Symlink("../outside", filepath.Join(p.dir, "in/link")); err != nil { // the input is now staged file by file
		t.Fatal(err)
	}
	check(`shell = "find in/"`, 3, "Permission denied")
	check(optional, 0, "first\n")
	chmod(0o100) // tasks could read files that are not compared
	check(optional, 3, `list "private": permission denied`)
	chmod(0o700)
	check(optional, 0, "second\n")
}
