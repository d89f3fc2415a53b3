package journal

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPath: what a name resolves to is code, for the command and for its scripts. The rest of PATH is not.
func TestPath(t *testing.T) {
	for _, command := range []string{"tool", "sh w.sh", "python w.py"} {
		for _, head := range []string{"#!/bin/sh\n", "\x7fELF"} {
			f := newFixture(t, command)
			f.write("w.sh", "tool")
			f.write("w.py", `subprocess.run(["tool", name])`)
			f.write("v1/tool", head+"1")
			f.write("v2/tool", head+"2")
			f.check(os.Symlink("v2", ".link"))
			for _, step := range []struct{ path, want string }{
				{"v1", both}, {"none:v1:v2", ""}, {"v2:v1", both}, {".link", ""}, {"none", both}, {"v1", both},
			} {
				t.Setenv("PATH", step.path)
				f.wantResume(step.want, "")
				if got := strings.Contains(f.messages, "not compared: installed"); got != (step.want == "") {
					t.Errorf("%s, PATH=%s: got %q, want the limit if and only if items are skipped", command, step.path, f.messages)
				}
			}
			f.write("v1/tool", head+"3")
			f.wantResume(both, `"v1/tool" was modified`)
		}
	}
}

func TestEditableInstalls(t *testing.T) {
	const site, finder = "/lib/python3.13/site-packages/", "__editable___u_finder.py"
	for _, c := range []struct{ command, path, file, text string }{
		{"python", "../env/bin", "../env" + site + "u.pth", "# comment\nimport os\nLIB\n"},
		{"../env/bin/python", "", "../env" + site + "u.pth", "../../../../lib"},
		{"sh w.sh", "", "../env" + site + finder, "MAPPING: dict[str, str] = {'lib': 'LIB'}\n"},
		{"python", "../env/bin", "../env" + site + finder, "MAPPING = {'u': 'LIB/u'}\n"},
		{"python", "", "../home/.local" + site + "u.pth", "LIB"},
	} {
		t.Run(c.command, func(t *testing.T) {
			f := newFixture(t, c.command)
			lib, err := filepath.Abs("../lib")
			f.check(err)
			t.Setenv("PATH", c.path)
			t.Setenv("HOME", filepath.Join(lib, "../home"))
			for name, text := range map[string]string{"../env/bin/python": "", "../env/pyvenv.cfg": "", "../lib/u.py": "1",
				"w.sh": ". ../env/bin/activate", c.file: strings.ReplaceAll(c.text, "LIB", lib)} {
				f.write(name, text)
			}
			f.run(All, nil)
			f.wantResume("", "")
			f.write("../lib/u.py", "2")
			f.wantResume(both, `u.py" was modified`)
		})
	}
}

func TestWideDirectoriesAreNotFollowed(t *testing.T) {
	f := newFixture(t, "python ../tools/bin/main.py")
	parent, err := filepath.Abs("..")
	f.check(err)
	t.Setenv("HOME", filepath.Join(parent, "home"))
	t.Setenv("TMPDIR", filepath.Join(parent, "tmp"))
	f.write("../tools/bin/main.py", `"..", "../..", "/tmp", "../tmp", "../home", "~/notes.txt", "../tools", "../lib", "`+parent+`"`)
	f.write("../lib/u.py", "1")
	edit := func(text string) {
		for _, dir := range []string{"..", "../other", "../tmp", "../home", "../tools"} {
			f.write(dir+"/x.py", text)
		}
	}
	edit("1")
	f.run(All, nil)
	edit("2")
	f.wantResume("", "")
	f.write("../lib/u.py", "2")
	f.wantResume(both, `u.py" was modified`)
}
