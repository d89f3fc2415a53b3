package project

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

type fataler interface{ Fatal(...any) }

func must(t fataler, err error) {
	if err != nil {
		t.Fatal(err)
	}
}

// create writes files. A content of "-> TARGET" is a link.
func create(t fataler, files map[string]string) {
	for name, content := range files {
		must(t, os.MkdirAll(filepath.Dir(name), 0o777))
		if target, ok := strings.CutPrefix(content, "-> "); ok {
			must(t, os.Symlink(target, name))
		} else {
			must(t, os.WriteFile(name, []byte(content), 0o666))
		}
	}
}

func newTree(t fataler) *Tree {
	tree, err := New(nil)
	must(t, err)
	return tree
}

// names returns the files of a layer, without directories.
func names(tree *Tree, layer Layer) (list []string) {
	for _, f := range tree.Files(layer) {
		if !f.Shallow && f.Open == nil {
			list = append(list, strings.TrimPrefix(f.Path, tree.WorkDir()+"/"))
		}
	}
	slices.Sort(list)
	return list
}

// TestIgnoresWhatGitIgnores selects a subdirectory of a repository, with random patterns on three levels.
func TestIgnoresWhatGitIgnores(t *testing.T) {
	needs.Programs(t, "git")
	repo := t.TempDir()
	t.Chdir(repo)
	git := func(args ...string) string {
		cmd := exec.Command("git", args...)
		cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull, "XDG_CONFIG_HOME="+repo)
		out, err := cmd.Output()
		must(t, err)
		return string(out)
	}
	git("init", "-q")
	create(t, map[string]string{"w/a": "", "w/a.o": "", "w/#c": "", "w/b/a": "", "w/b/b/a.o": "", "w/b/c d": "", "w/c/b/a": ""})
	t.Chdir("w")
	name := rapid.SampledFrom([]string{"a", "b", "c", "*.o", "**", "[!a]", "a*", `\#c`, "#c", "c d", "a "})
	line := rapid.Custom(func(t *rapid.T) string {
		return rapid.SampledFrom([]string{"", "", "!", "/", "!/"}).Draw(t, "start") +
			strings.Join(rapid.SliceOfN(name, 1, 3).Draw(t, "names"), "/") +
			rapid.SampledFrom([]string{"\n", "/\n", "\r\n"}).Draw(t, "end")
	})
	rapid.Check(t, func(t *rapid.T) {
		files := map[string]string{}
		for _, dir := range []string{"..", ".", "b"} {
			files[dir+"/.gitignore"] = strings.Join(rapid.SliceOfN(line, 0, 3).Draw(t, dir), "")
		}
		files["../.gitignore"] += "!/w\n"
		create(t, files)
		tree := newTree(t)
		must(t, NewBuilder(tree).AddProject(".", true))
		want := strings.FieldsFunc(git("ls-files", "-z", "--others", "--exclude-standard", "--exclude=.*"),
			func(r rune) bool { return r == 0 })
		if got := names(tree, Private); !slices.Equal(got, want) {
			t.Fatalf("%q: got %q, want %q", files, got, want)
		}
	})
}

// TestNestedRepositories has a submodule, another one in an ignored directory, and a repository that the outer one does not track.
func TestNestedRepositories(t *testing.T) {
	needs.Programs(t, "git")
	t.Chdir(t.TempDir())
	create(t, map[string]string{".gitignore": "*.csv\nlib/\n", ".sheafignore": "*.big\n", "z.csv": "", "lib/own.py": "",
		"sub/.gitignore": "*.log\n", "sub/a.csv": "", "sub/lib/m.py": "", "sub/new.csv": "", "sub/tracked.log": "", "sub/other.log": "",
		"sub/a.big": "", "sub/excluded": "", "lib/dep/a.csv": "", "lib/clone/a": "", "clone/a.csv": ""})
	script := exec.Command("sh", "-ec", `
		commit() { git -C $1 init -q; (cd $1; shift; git add -f "$@"; git -c user.name=a -c user.email=a@example.com commit -qm a); }
		git init -q; commit sub a.csv lib tracked.log; commit lib/dep .; commit lib/clone .; commit clone .
		git submodule -q add ./sub sub; git submodule -q add -f ./lib/dep lib/dep; git submodule -q absorbgitdirs
		mkdir -p .git/modules/sub/info; echo excluded > .git/modules/sub/info/exclude`)
	script.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
	if out, err := script.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	tree := newTree(t)
	must(t, NewBuilder(tree).AddProject(".", true))
	want := []string{".gitmodules", "clone/a.csv", "lib/dep/a.csv", "sub/a.csv", "sub/lib/m.py", "sub/new.csv", "sub/tracked.log"}
	if got := names(tree, Private); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRelative(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	t.Chdir(dir)
	create(t, map[string]string{"w/f": "", "far/deep/f": "", "w/link": "-> ../far/deep"})
	t.Chdir("w")
	for name, want := range map[string]string{"./a": "./a", "../far/a": "../far/a", "a..b/": "a..b/", dir + "/w/-n": "./-n",
		dir + "/far/d/": "../far/d/", "link/../a": "../far/a"} {
		if got := newTree(t).Relative(name); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}

func TestSecretsStayBehind(t *testing.T) {
	t.Chdir(t.TempDir())
	const key = "-----BEGIN PRIVATE KEY-----\nAAAA\n"
	create(t, map[string]string{".env": "", ".env.local": "", ".env.example": "", "d/prod.env": "", "d/a.pem": key, "d/cert.pem": "public",
		"d/account.json": `{"k": "-----BEGIN PRIVATE KEY-----\nAAAA"}`, "alias": "-> d/a.pem", ".ssh/config": "", "given.key": key})
	tree := newTree(t)
	b := NewBuilder(tree)
	must(t, errors.Join(b.AddWith("d"), b.AddWith("given.key"), b.AddNamed(".env", ""), b.AddNamed("alias", ""),
		b.AddNamed(".ssh/config", ""), b.AddNamed(".env.example", ""), b.AddProject(".", true)))
	if got, want := names(tree, Private), []string{".env.example", "d/cert.pem", "given.key"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
