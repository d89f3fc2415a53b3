package scriptscan

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestKinds(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ name, text, want string }{
		{"a.R", "1", "code"}, {"a.zsh", "ls", "code shell"}, {"a.sql", "1", "code"},
		{"run", "#!/usr/bin/env bash\n", "executable shell"}, {"tool", "#!/usr/bin/python\n# sh\n", "executable"},
		{"elf", "\x7fELF\x00", "executable"}, {"a.txt", "#", ""},
	} {
		if err := os.WriteFile(c.name, []byte(c.text), 0o644); err != nil {
			t.Fatal(err)
		}
		var got []string
		for kind, matches := range map[string]bool{"code": HasCodeExt(c.name),
			"shell": IsShell(c.name, ReadText(c.name)), "executable": IsExecutable([]byte(c.text))} {
			if matches {
				got = append(got, kind)
			}
		}
		if slices.Sort(got); strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestImports(t *testing.T) {
	for text, want := range map[string]string{
		"import a.b, c as d":                      "[{0 a.b} {0 c} {0 as} {0 d}]",
		"from ..a import (\n b, # c)\n d)":        "[{2 a.b} {2 a.c} {2 a.d} {2 a}]",
		"\ufeffimport a, \\\n b\nfrom . import c": "[{0 a} {0 b} {1 c}]",
		"__all__ = ['a']\nimport_module('b.c')":   "[{0 b.c} {1 a}]",
		`python -c 'import a; from b import *'`:   "[{0 a} {0 b}]",
		"# we import a\nfrom b import*\nimported": "[{0 a} {0 b}]",
		"from.a import(b)\nfrom .import c":        "[{1 a.b} {1 a} {1 c}]",
	} {
		if got := fmt.Sprint(MentionedImports(text)); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestImportFiles(t *testing.T) {
	for text, want := range map[string]string{
		"import a.b": "lib/a.py lib/a/b.py", "from a import*": "lib/a.py", "from .. import(a)": "src/a.py",
		"from .a import *": "src/p/a.py", "ls # import a": "lib/a.py",
	} {
		var got []string
		for _, i := range MentionedImports(text) {
			got = append(got, slices.DeleteFunc(i.Files("src/p", "lib"), func(f string) bool { return strings.Contains(f, "__") })...)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestFindInline(t *testing.T) {
	for line, want := range map[string]string{ // _ is a space within an argument
		"timeout 5 /bin/bash -o pipefail -c -- X a": "[{bash 7 true false}]", "sh a.sh -c X": "[]", "fish -c X": "[{fish 2 true false}]",
		"python3.12 -uc X": "[{python3.12 2 false false}]", "python a.py -c X": "[{python 3 false true}]", "python -c": "[]",
		"perl -Mautodie a.pl X": "[]", "perl -0777ne X": "[{perl 2 false false}]", "perl -e -d_X": "[{perl 2 false false}]",
		"ruby -rdate -n -e X": "[{ruby 4 false false}]", "node -p X": "[{node 2 false false}]", "flock f -c X": "[{flock 3 false true}]",
		"awk -F_ -v a=1 X": "[{awk 4 false false}]", "awk -fa.awk X": "[]", "jq --arg a b X": "[{jq 4 false false}]", "jq -rf a X": "[]",
	} {
		argv := strings.Fields(line)
		for i := range argv {
			argv[i] = strings.ReplaceAll(argv[i], "_", " ")
		}
		if got := fmt.Sprint(FindInline(argv)); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

func TestPaths(t *testing.T) {
	if got, want := FieldsToGlob("a/${x:-1}.{i:02}-$y-%03d-${z"), "a/*.*-*-*-*"; got != want {
		t.Errorf("got the glob %q, want %q", got, want)
	}
}

// FuzzImports: an import consists of names, and only a relative one can leave the search path.
func FuzzImports(f *testing.F) {
	f.Add("from ..a import (b, # c\n d)\nimport e..f as g; __all__ += ['.h']; __import__('..i')")
	f.Fuzz(func(t *testing.T, text string) {
		for _, i := range MentionedImports(text) {
			if moduleName.FindString(i.Module) != i.Module || strings.Trim(i.Module, ".") != i.Module || i.Module == "" {
				t.Fatalf("got the module %q, want a dotted name", i.Module)
			}
			for _, file := range i.Files("src", "lib") {
				if i.Level == 0 && !strings.HasPrefix(file, "lib/") || !strings.HasSuffix(file, ".py") {
					t.Fatalf("%v: got %q, want a Python file, below lib unless the import is relative", i, file)
				}
			}
		}
	})
}

// FuzzFindInline: the code is an argument after its program.
func FuzzFindInline(f *testing.F) {
	f.Add("env,bash,-oo,a,b,-c,x,jq,--arg,a,perl,-e,-")
	f.Fuzz(func(t *testing.T, line string) {
		argv := strings.Split(line, ",")
		for _, code := range FindInline(argv) {
			if code.Index >= len(argv) || !strings.Contains(strings.Join(argv[:code.Index], ","), code.Program) {
				t.Fatalf("got %+v, want an argument after the program in %q", code, argv)
			}
		}
	})
}

// FuzzFieldsToGlob: no variable is left, and a path without fields stays as it is.
func FuzzFieldsToGlob(f *testing.F) {
	f.Add("a/${x}/{i}%2d$")
	f.Fuzz(func(t *testing.T, path string) {
		if got := FieldsToGlob(path); strings.Contains(got, "$") || !strings.ContainsAny(path, "${%") && got != path {
			t.Fatalf("%q: got %q, want * for its fields, and no other change", path, got)
		}
	})
}
