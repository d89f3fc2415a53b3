package stamp

import (
	"os"
	"os/exec"
	"testing"
)

func shell(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func contentOf(o Options, path string) uint64 {
	set := o.Stat(path)
	return set.Read(Stamp{}, false).Content
}

func TestWhatChangesATree(t *testing.T) {
	const prepare = `mkdir -p tree/sub other; echo one > tree/a; echo two > tree/sub/b; echo x > other/c; cp other/c other/d
		ln -s ../other/c tree/file-link; mkdir linked; echo y > linked/e; ln -s ../linked tree/dir-link; ln -s . tree/loop`
	for script, isChange := range map[string]bool{
		`cp -p tree/a old; echo eno > tree/a; touch -r old tree/a`: true,
		`mv tree/a tree/z`:                 true,
		`rm tree/sub/b`:                    true,
		`mkdir tree/empty`:                 true,
		`ln -sf ../other/d tree/file-link`: true,
		`echo z > linked/e`:                true,
		`ln -s nowhere tree/broken`:        true,

		`touch -t 200101010000 tree/a`:                   false,
		`cp tree/a copy; mv copy tree/a`:                 false,
		`touch tree/temporary; rm tree/temporary`:        false,
		`mkdir tree/__pycache__; : > tree/__pycache__/m`: false,
		`echo z > other/d`:                               false,
	} {
		t.Run(script, func(t *testing.T) {
			t.Chdir(t.TempDir())
			shell(t, prepare)
			before := contentOf(Options{Trees: true}, "tree")
			shell(t, script)
			if got := contentOf(Options{Trees: true}, "tree") != before; got != isChange {
				t.Errorf("got a change: %t, want %t", got, isChange)
			}
		})
	}
}

func TestMissingDiffersFromEmpty(t *testing.T) {
	t.Chdir(t.TempDir())
	shell(t, `mkdir dir; : > file`)
	for path, exists := range map[string]bool{"dir": true, "file": true, "missing": false} {
		if got := Stat([]string{path}, true).Stamp.Visible != 0; got != exists {
			t.Errorf("%s: got a stamp: %t, want %t", path, got, exists)
		}
	}
}

func TestAMovedTreeKeepsItsFormerStamp(t *testing.T) {
	t.Chdir(t.TempDir())
	shell(t, `mkdir -p old/sub; echo one > old/sub/a`)
	want := contentOf(Options{Trees: true}, "old")
	shell(t, `mv old new`)
	if got := contentOf(Options{Trees: true, Dir: "new", FormerDir: "old"}, "new"); got != want {
		t.Errorf("got %x, want %x", got, want)
	}
	if contentOf(Options{Trees: true}, "new") == want {
		t.Error("the path does not count")
	}
}

func TestTheLogOfADatabaseCounts(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("db", make([]byte, 2*sqlitePage), 0o600); err != nil {
		t.Fatal(err)
	}
	closed := contentOf(Options{}, "db")
	shell(t, `: > db-wal`)
	if contentOf(Options{}, "db") != closed {
		t.Error("the empty log of a reader is a change")
	}
	shell(t, `echo frame > db-wal`)
	if contentOf(Options{}, "db") == closed {
		t.Error("a write to the log is no change")
	}
}
