package software

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func project(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	for name, content := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(strings.ReplaceAll(content, "DIR", dir)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestFiles: a file that the installer reads but the preset misses would fail the build, or change without a new one.
func TestFiles(t *testing.T) {
	type files = map[string]string
	const header = "# /// script\n# dependencies = []\n#\n# ///\n"
	for _, c := range []struct {
		files files
		want  string // the paths, or a part of the error
	}{
		{files{"requirements.txt": "a==1 # -r no.txt\nb @ https://x/b.whl\n-e git+https://x\n-f /w", ".python-version": ""},
			"[requirements.txt .python-version]"},
		{files{"requirements.txt": "\ufeff-r r/a.txt\r\n--constraint=c.txt\r\n", "r/a.txt": "-rb.txt\n-r ../requirements.txt",
			"r/b.txt": "",
			"c.txt":   ""}, "[requirements.txt r/a.txt r/b.txt c.txt]"},
		{files{"requirements.txt": "\xff\xfe-\x00r\x00 \x00a\x00", "a": ""}, "[requirements.txt a]"},
		{files{"requirements.txt": "--find-links w\nv @ ./v.whl ; os_name == 'posix'", "w/a.whl": "", "w/README": "", "v.whl": ""},
			"[requirements.txt w/a.whl v.whl]"},
		{files{"requirements.txt": "a@file:a.whl\nb[x] @ file://${PWD}/b.whl#sha256=1\nc.whl[x] --hash=1\n/none/d.whl", "a.whl": "",
			"b.whl": "", "c.whl": ""},
			"[requirements.txt a.whl b.whl c.whl]"},
		{files{"requirements.txt": "DIR/a.whl\nb @ file://DIR/b%2B.whl\n-f DIR", "a.whl": "", "b+.whl": ""},
			"[requirements.txt .sheaf-files/1/a.whl .sheaf-files/2/b+.whl .sheaf-files/3 .sheaf-files/4/requirements.txt]"},
		{files{"main.py": "# /// script\n# dependencies = ['b @ file://DIR/b.whl']\n# a = { path = \"w/a.whl\" }\n# ///\n", "w/a.whl": "",
			"b.whl": ""},
			"[.sheaf-files/0/b.whl w/a.whl script.py]"},
		{files{"requirements.txt": "a\n-e ."}, `requirements.txt:2: "-e ." installs a directory`},
		{files{"requirements.txt": "-r ../a.txt"}, "outside of the directory"},
		{files{"requirements.txt": "-r a.txt"}, "requirements.txt:1: "},
		{files{"uv.lock": "name = \"a\"\nversion = \"1\"\nsource = { path = \"a.whl\" }\nname = \"p\"\nsource = { editable = \".\" }",
			"a.whl": "", "pyproject.toml": "", "requirements.txt": "", "uv.toml": ""},
			"[uv.lock pyproject.toml a.whl .sheaf-files/sheaf_path_p-0-py3-none-any.whl uv.toml]"},
		{files{"main.py": "# /// script\n# [tool.uv]\n# find-links = [\n#   'w', # 'x'\n# ]\n# ///\n", "w/a.whl": ""},
			"[w/a.whl script.py]"},
		{files{"requirements.txt": "a", "uv.toml": "find-links = [\n'w', # 'x'\n\"https://x\"]", "w/a.whl": ""},
			"[requirements.txt uv.toml w/a.whl]"},
		{files{"requirements.txt": "a", "pyproject.toml": "[tool.uv]\nfind-links=['w']", "w/a.whl": ""},
			"[requirements.txt pyproject.toml w/a.whl]"},
		{files{"uv.lock": "", "pyproject.toml": "[tool.uv]\nfind-links=['w']", "w/a.whl": ""}, "[uv.lock pyproject.toml w/a.whl]"},
		{files{"requirements.txt": "a", "pyproject.toml": "[tool.uv.pip]\nresolution='lowest'"}, "[requirements.txt pyproject.toml]"},
		{files{"uv.lock": ""}, "pyproject.toml"},
		{files{"pyproject.toml": ""}, "has no uv.lock"},
		{files{"main.py": strings.ReplaceAll("#!/bin/x\n"+header, "\n", "\r\n"), "main.py.lock": "", "uv.lock": ""},
			"[script.py script.py.lock]"},
		{files{"main.py": "# /// script\nprint(1)\n# ///\n"}, "found no uv.lock"},
		{files{"e/env.yml": "dependencies:\n  - python\n  - pip:\n    - \"-r pip.txt\"\n", "e/pip.txt": ""}, "[env.yml pip.txt]"},
		{files{"e/env.yml": "channels:\n  - ./c\n  - bioconda\n", "e/c/noarch/repodata.json": "", "e/c/noarch/a.conda": "", "e/c/x": ""},
			"[env.yml c/noarch/a.conda c/noarch/repodata.json]"},
		{files{"e/env.yml": "dependencies: [python, {pip: [-r a.txt, '-r b.txt']}]", "e/a.txt": "", "e/b.txt": ""},
			"[env.yml a.txt b.txt]"},
		{files{"e/env.yml": "dependencies:\n  - pip: [a, DIR/b.whl]\nvariables:\n  A: |\n    - -r text\n", "b.whl": ""},
			"[env.yml .sheaf-files/1/b.whl .sheaf-files/2/env.yml]"},
		{files{"e/env.yml": "dependencies:\n  - pip: [-r none.txt]"}, "env.yml:2: "},
		{files{"e/env.yml": "@EXPLICIT\nhttps://x/a.conda"}, "[env.yml]"},
		{files{"e/env.yml": "channels: [~/c]", "c/noarch/repodata.json": ""}, "[env.yml .sheaf-files/1]"},
		{files{"e/env.yml": "channels: [./none]"}, `channel "./none" of`},
		{files{"e/env.yml": "channels: ['file://DIR/c']", "c/noarch/repodata.json": ""}, "[env.yml .sheaf-files/1]"},
	} {
		dir := project(t, c.files)
		t.Setenv("HOME", dir)
		p, err := Python(dir, []string{"python main.py {} | sort"})
		if _, conda := c.files["e/env.yml"]; conda {
			p, err = Conda(filepath.Join(dir, "e", "env.yml"))
		}
		got := fmt.Sprint(err)
		if err == nil {
			var paths []string
			for _, f := range p.Files {
				paths = append(paths, f.Path)
			}
			got = fmt.Sprint(paths)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q: got %s, want %s", c.files, got, c.want)
		}
	}
}

// TestCondaIdentity: the command of a setup is part of the identity of a job, so it changes only for those who need more of their home.
func TestCondaIdentity(t *testing.T) {
	const released = "c3f8459982cecbbb" // of the command in 0.10.0
	for _, c := range []struct{ name, content, link string }{
		{".condarc", "channels: [bioconda]\npkgs_dirs: [~/pkgs]", ""},
		{".condarc", "channels: [~/.local/bld]", ".local/bld"},
		{".mamba/auth/authentication.json", "{}", ".mamba/auth"},
	} {
		home := project(t, map[string]string{c.name: c.content, "env.yml": "dependencies: [a]"})
		t.Setenv("HOME", home)
		p, err := Conda(filepath.Join(home, "env.yml"))
		if err != nil {
			t.Fatal(err)
		}
		command, _ := p.Command("", false)
		got := fmt.Sprintf("%x", sha256.Sum256([]byte(command)))[:16]
		if (got == released) != (c.link == "") || !strings.Contains(command, ".sheaf-home/"+c.link) {
			t.Errorf("%s: got the command %s, want that of the release and a link to %q:\n%s", c.name, got, c.link, command)
		}
	}
}

// TestParentSettings: uv finds its settings in the nearest directory that has some, and the version of Python up to the project's root.
func TestParentSettings(t *testing.T) {
	type files = map[string]string
	for want, parents := range map[string]files{
		"a/uv.toml .python-version": {"uv.toml": "", "a/uv.toml": "", "a/b/pyproject.toml": "[tool.ruff]", ".python-version": ""},
		"a/pyproject.toml":          {"uv.toml": "", "a/pyproject.toml": "[project]\n[tool.uv]", ".python-version": ""},
		"pyproject.toml .python-version": {"pyproject.toml": "[tool.uv.workspace]", "a/pyproject.toml": "[project]",
			".python-version": ""},
		"uv.toml":            {"uv.toml": "find-links = ['https://x']"},
		"not uv.toml":        {"uv.toml": "find-links = ['w']", "w/a.whl": ""},
		"not pyproject.toml": {"pyproject.toml": "[tool.uv]", "a/b/pyproject.toml": "", "a/b/uv.lock": ""},
	} {
		parents["a/b/requirements.txt"] = ""
		dir, _ := filepath.EvalSymlinks(project(t, parents))
		p, err := Python(filepath.Join(dir, "a", "b"), nil)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, f := range p.Files {
			if name, _ := filepath.Rel(dir, f.From); !strings.HasPrefix(name, "a/b/") && f.Path == filepath.Base(name) {
				got = append(got, name)
			}
		}
		for _, name := range p.Unsent {
			got = append(got, "not", strings.TrimPrefix(name, dir+"/"))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: got %q, want %s", parents, got, want)
		}
	}
}

func FuzzRequirements(f *testing.F) {
	for _, seed := range []string{"-r requirements.txt\n-f .\n", "a @ ./a.whl ; x\\\n--editable=.[x]", "-c ../x\n-r"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, list string) {
		p, err := Python(project(t, map[string]string{"requirements.txt": list, "a.whl": ""}), nil)
		for i := 0; err == nil && i < len(p.Files); i++ {
			if !filepath.IsLocal(p.Files[i].Path) {
				t.Errorf("got file %q, want one of the project", p.Files[i].Path)
			}
		}
	})
}
