package archtest

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bmatcuk/doublestar/v4"
)

// maxLines is the length at which a file probably mixes two subjects.
const maxLines = 600

// tracked returns the root of the source and its files: those that Git has, or in a source archive all that it would not ignore.
func tracked(t *testing.T) (root string, files []string) {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(root, ".git")); err == nil {
		if out, err := exec.Command("git", "-C", root, "ls-files", "-z").Output(); err == nil {
			return root, strings.Split(strings.TrimRight(string(out), "\x00"), "\x00")
		}
	}
	ignored, err := os.ReadFile(filepath.Join(root, ".gitignore"))
	if err == nil {
		err = fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
			switch isLeftOut := name == ".git" || isIgnored(string(ignored), name); {
			case err != nil:
				return err
			case isLeftOut && entry.IsDir():
				return fs.SkipDir
			case !isLeftOut && !entry.IsDir():
				files = append(files, name)
			}
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return root, files
}

// isIgnored applies the kinds of patterns that the project's .gitignore has.
func isIgnored(patterns, name string) bool {
	for line := range strings.Lines(patterns) {
		pattern, isAnchored := strings.CutPrefix(strings.TrimRight(line, "/\n"), "/")
		if !isAnchored {
			pattern = "**/" + pattern
		}
		if doublestar.MatchUnvalidated(pattern, name) {
			return true
		}
	}
	return false
}

func TestFilesStayShort(t *testing.T) {
	root, files := tracked(t)
	for _, f := range files {
		if !strings.HasSuffix(f, ".go") || strings.HasSuffix(f, ".pb.go") {
			continue
		}
		b, err := os.ReadFile(filepath.Join(root, f))
		if os.IsNotExist(err) {
			continue
		} else if err != nil {
			t.Fatal(err)
		}
		if n := bytes.Count(b, []byte("\n")); n > maxLines {
			t.Errorf("%s has %d lines: split it along its ideas", f, n)
		}
	}
}

// TestNoDrawers fails on packages with a name that does not describe their contents.
func TestNoDrawers(t *testing.T) {
	drawers := map[string]bool{"util": true, "utils": true, "helper": true, "helpers": true, "common": true, "misc": true, "types": true,
		"shared": true}
	_, files := tracked(t)
	for _, f := range files {
		for _, dir := range strings.Split(filepath.Dir(f), "/") {
			if drawers[dir] {
				t.Errorf("%s lies in a drawer called %q: name the room for what it holds", f, dir)
			}
		}
	}
}

// TestTopLevel keeps the top-level directory small, because readers see it first.
func TestTopLevel(t *testing.T) {
	known := map[string]bool{}
	for _, n := range strings.Fields(`agent api client command data docs drivers e2e examples internal jobspec launch packaging python
		resume server sheaf tools ui userfiles .ci .github main.go go.mod go.sum GNUmakefile README.md ARCHITECTURE.md RATIONALE.md
		CONTRIBUTING.md CHANGELOG.md SECURITY.md LICENSE .gitignore .golangci.yml`) {
		known[n] = true
	}
	_, files := tracked(t)
	for _, f := range files {
		if top, _, _ := strings.Cut(f, "/"); !known[top] {
			t.Errorf("%s: nothing else stands at the top level", top)
		}
	}
}
