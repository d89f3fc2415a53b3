package journal

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/shellscript/shelltest"
)

// TestSpellings: however a path reaches a task, -resume runs the items again after an edit or names the file, and is quiet without one.
func TestSpellings(t *testing.T) {
	tempDir := t.TempDir // those of the subtests have punctuation in their names
	// @@ is the path, which is also the value of $REF. A shell expands ~ only in some places, so the others get the path in full.
	for _, form := range []struct {
		command, file, text string
		tilde               bool
	}{
		{command: "tool @@"}, {command: "tool -I@@"}, {command: "tool -nI@@"}, {command: "tool --opt=@@"}, {command: "tool k=@@"},
		{command: "tool @@@"}, {command: "tool a,@@"}, {command: "tool a:@@"}, {command: "tool $REF"}, {command: "tool -I$REF"},
		{"sh s.sh", "s.sh", `cat "$REF"`, false},
		{"sh s.sh", "s.sh", `tool -I@@`, false},
		{"sh s.sh", "s.sh", `cat @@`, true},
		{"sh s.sh", "s.sh", `D=DIR; cat "$D"/BASE`, false},
		{"py s.py", "s.py", `open(os.environ["REF"])`, true},
		{"py s.py", "s.py", `open("@@")`, true},
		{"py s.py", "s.py", `run("tool -I@@")`, false},
		{"py s.py", "s.py", `open(os.path.join("DIR", "BASE"))`, true},
		{"tool c.yaml", "c.yaml", `ref: @@`, true},
		{"tool c.yaml", "c.yaml", `ref: ${REF}`, false},
		{"py local.py", "c.yaml", `ref: @@`, true},
		{"py above.py", "../c.yaml", `ref: @@`, true},
		{"py variable.py", "c.yaml", `ref: @@`, true},
	} {
		t.Run(form.command+" "+form.text, func(t *testing.T) {
			for _, place := range []string{"sub", "..", "../d", "/abs", "~", "~/d"} {
				for base, file := range map[string]string{"x.dat": "x.dat", "x": "x/deep/x.dat", "g": "g.dat", "x*.dat": "x1.dat"} {
					root := tempDir()
					f := &fixture{t: t, state: filepath.Join(root, "state"), glob: "*.txt", limit: maxStdoutBytes}
					f.check(os.MkdirAll(root+"/project/work", 0o700))
					f.check(os.Mkdir(f.state, 0o700))
					t.Chdir(root + "/project/work")
					full := strings.NewReplacer("/abs", root+"/abs", "~", root+"/home").Replace(place)
					dir := full
					if form.tilde && place[0] == '~' {
						dir = place
					}
					t.Setenv("HOME", root+"/home")
					t.Setenv("PATH", "")
					t.Setenv("CFG", "c.yaml")
					t.Setenv("REF", dir+"/"+base)
					fill := strings.NewReplacer("@@@", "@"+dir+"/"+base, "@@", dir+"/"+base, "DIR", dir, "BASE", base).Replace
					f.code.Command = strings.Fields(fill(form.command))
					for name, text := range map[string]string{"a.txt": "a", full + "/" + file: "1", form.file: fill(form.text),
						"local.py": `open("c.yaml")`, "above.py": `open("../c.yaml")`, "variable.py": `open(os.getenv("CFG"))`} {
						if name != "" && (name == form.file || !strings.HasSuffix(name, ".py") || strings.Contains(form.command, name)) {
							f.write(name, text)
						}
					}
					f.run(All, nil)
					if base == "x" {
						if f.wantResume("", ""); strings.Contains(f.messages, "changed") {
							t.Errorf("%s: got %q without an edit", place, f.messages)
						}
					}
					f.write(full+"/"+file, "2")
					if ran, _ := f.run(Resume, nil); ran == "" && !strings.Contains(f.messages, file) {
						t.Errorf("%s/%s: the edit was not noticed", place, base)
					}
				}
			}
		})
	}
}

func TestSettingsInTheHome(t *testing.T) {
	for name, want := range map[string]bool{".Rprofile": true, ".config/tool/config": true, ".bashrc": false, ".bash_history": false,
		".Xauthority": false, ".config/browser/state": false} {
		f, home := newFixture(t, "tool"), t.TempDir()
		t.Setenv("HOME", home)
		f.run(All, nil)
		f.write(filepath.Join(home, name), "new")
		if f.wantResume("", ""); strings.Contains(f.messages, name) != want {
			t.Errorf("%s: got %q, want it named: %t", name, f.messages, want)
		}
	}
}

func TestEntriesWithoutContent(t *testing.T) {
	for _, dir := range []string{"ref", "d1"} {
		f := newFixture(t, "true")
		f.glob, f.code.With = "d?", []string{"ref"}
		f.write("ref/x", "x")
		f.write("d1/x", "x")
		f.run(All, nil)
		for _, change := range []func() error{
			func() error { return os.Mkdir(dir+"/old", 0o700) },
			func() error { return os.Rename(dir+"/old", dir+"/new") },
			func() error { return os.Remove(dir + "/new") },
			func() error { return os.Symlink("gone", dir+"/link") },
			func() error { f.check(os.Remove(dir + "/link")); return os.Symlink("lost", dir+"/link") },
		} {
			f.check(change())
			f.wantResume("d1 ", "")
		}
		f.write(dir+"/__pycache__/m.pyc", "x")
		f.write(dir+"/.pytest_cache/v/x", "x")
		f.wantResume("", "")
	}
}

func TestDanglingOutput(t *testing.T) {
	f, j := newFixture(t, "true"), &Journal{}
	f.check(os.Symlink("gone", "link"))
	before := j.stampOutputs([]string{"link"}, stamp{})
	f.check(os.Remove("link"))
	f.check(os.Symlink("lost", "link"))
	if j.stampOutputs([]string{"link"}, before).Content == before.Content {
		t.Error("got the same stamp for another target")
	}
}

func TestOnlyFailedNamesCodeAndItems(t *testing.T) {
	f := newFixture(t, "sh s.sh")
	f.write("s.sh", "1")
	f.run(All, nil)
	f.write("s.sh", "2")
	f.write("a.txt", "longer")
	if f.run(OnlyFailed, nil); !strings.Contains(f.messages, `1 item and the code changed ("s.sh" was modified)`) {
		t.Errorf("got %q, want both changes", f.messages)
	}
}

// TestReadsThatLookLikeWrites: an edit of such a file outside the working directory runs the items again, or is named.
func TestReadsThatLookLikeWrites(t *testing.T) {
	t.Setenv("PATH", "")
	commands := [][]string{{"perl", "-e", `f => "@@"`}}
	for _, form := range shelltest.Reads {
		commands = append(commands, []string{form}, []string{"sh", "s.sh", form})
	}
	for _, command := range commands {
		ref := t.TempDir() + "/ref.fa"
		f, last := newFixture(t, command...), len(command)-1
		if command[last] = strings.ReplaceAll(command[last], "@@", ref); command[0] == "sh" {
			f.write("s.sh", command[last])
			f.code.Command = command[:last]
		}
		f.write(ref, "1")
		f.run(All, nil)
		if f.wantResume("", ""); strings.Contains(f.messages, "ref.fa") {
			t.Errorf("%q: got %q without an edit", command, f.messages)
		}
		f.write(ref, "2")
		if ran, _ := f.run(Resume, nil); ran == "" && !strings.Contains(f.messages, "ref.fa") {
			t.Errorf("%q: the edit was not noticed", command)
		}
	}
}
