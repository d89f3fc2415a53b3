package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

func readText(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestChangedTestsExist: after a package has moved, its line in tools/changed-tests would silently select nothing.
func TestChangedTestsExist(t *testing.T) {
	root, files := tracked(t)
	makefile := readText(t, root, "GNUmakefile")
	for line := range strings.Lines(readText(t, root, "tools/changed-tests")) {
		if line == "\n" || line[0] == '#' {
			continue
		}
		left, right, _ := strings.Cut(line, ":")
		paths, targets := strings.Fields(left), strings.Fields(right)
		if len(paths) == 0 || len(targets) == 0 {
			t.Errorf("got the line %q, want paths, a colon and targets", line)
		}
		for _, path := range paths {
			if !slices.ContainsFunc(files, func(f string) bool { return within(f, path) }) {
				t.Errorf("got the path %s, want one that exists", path)
			}
		}
		for _, target := range targets {
			dir, isPackage := strings.CutPrefix(target, "./")
			isTest := func(f string) bool { return filepath.Dir(f) == dir && strings.HasSuffix(f, "_test.go") }
			if isPackage && !slices.ContainsFunc(files, isTest) {
				t.Errorf("got the package %s, want one with tests", target)
			}
			if !isPackage && !strings.Contains(makefile, "\n"+target+":") {
				t.Errorf("got the target %s, want one of GNUmakefile", target)
			}
		}
	}
}

// TestChangesSelectTargets runs tools/test-changed in a repository whose targets print their names.
func TestChangesSelectTargets(t *testing.T) {
	needs.Programs(t, "bash", "git", "make")
	const nothing = "no change since HEAD needs more than .ci/run\n"
	for _, c := range []struct {
		name, script, want string
		fails              bool
	}{
		{name: "no change", script: "tools/test-changed HEAD", want: nothing},
		{name: "similar names", script: "touch ab page.md.orig c/a; tools/test-changed HEAD", want: nothing},
		{name: "ignored file", script: "touch a/ignored; tools/test-changed HEAD", want: nothing},
		{name: "edited file", script: "echo >>a/file; tools/test-changed HEAD", want: "make -k one two\none\ntwo\n"},
		{name: "untracked file", script: `touch 'a/"ä b"'; tools/test-changed HEAD`, want: "make -k one two\none\ntwo\n"},
		{name: "moved file", script: "git mv a/file c/moved; tools/test-changed HEAD", want: "make -k one two\none\ntwo\n"},
		{name: "committed change", script: "git rm -q page.md; git commit -qm second; tools/test-changed HEAD; tools/test-changed HEAD~",
			want: nothing + "make -k test-suites SUITES='./x ./y'\nsuites ./x ./y\n"},
		{name: "each target once", script: "echo | tee -a a/sub/file >>page.md; tools/test-changed HEAD",
			want: "make -k one two test-suites SUITES='./x ./y'\none\ntwo\nsuites ./x ./y\n"},
		{name: "dry run", script: "echo >>a/file; DRY=1 tools/test-changed HEAD", want: "make -k one two\n"},
		{name: "failing target", script: "touch b; tools/test-changed HEAD", want: "make -k broken two\ntwo\n", fails: true},
		{name: "unknown commit", script: "tools/test-changed missing", fails: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command("bash", "-ec", "git init -q; git add .; git commit -qm first; "+c.script)
			cmd.Dir = treetest.Write(t, map[string]string{
				"tools/test-changed*": readText(t, "../../tools/test-changed"),
				"tools/changed-tests": "# a: comment\n\na: one two\na/sub: two ./x\nother page.md: ./x ./y\nb: broken two\n",
				"GNUmakefile":         "one two: ; @echo $@\nbroken: ; @false\ntest-suites: ; @echo suites $(SUITES)\n",
				".gitignore":          "ignored\n",
				"a/file":              "a", "a/sub/file": "sub", "c/file": "c", "page.md": "page",
			})
			// The variables of the make and the Git that run this test must not reach those that it starts.
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "EMAIL=test@example.com",
				"GIT_AUTHOR_NAME=test", "GIT_COMMITTER_NAME=test"}
			var stderr strings.Builder
			cmd.Stderr = &stderr
			if got, err := cmd.Output(); string(got) != c.want || (err != nil) != c.fails {
				t.Errorf("got %q and the error %v, want %q and an error: %t\n%s", got, err, c.want, c.fails, &stderr)
			}
		})
	}
}
