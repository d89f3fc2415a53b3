package statedir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func isolate(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Setenv("TMPDIR", t.TempDir())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestLock(t *testing.T) {
	isolate(t)
	first, err := Open("a", "b")
	check(t, err)
	if _, err := Open("a", "b"); !errors.Is(err, ErrLocked) {
		t.Errorf("the same command: got %v, want ErrLocked", err)
	}
	other, err := Open("a b")
	check(t, err)
	other.Close()
	first.Close()
	again, err := Open("a", "b")
	check(t, err)
	defer again.Close()
	t.Chdir(t.TempDir())
	elsewhere, err := Open("a", "b")
	check(t, err)
	defer elsewhere.Close()
	if again.Path != first.Path || elsewhere.Path == first.Path {
		t.Errorf("got %s, then %s, and %s in another directory; want only the first two equal", first.Path, again.Path, elsewhere.Path)
	}
}

func TestPrune(t *testing.T) {
	isolate(t)
	now := time.Now()
	cases := []struct {
		name       string
		days, size int
		busy, kept bool
		dir        *Dir
	}{
		{name: "recent", days: 1, size: 3 << 20, kept: true},
		{name: "too large", days: 2, size: 3 << 20},
		{name: "small", days: 3, size: 1 << 20, kept: true},
		{name: "too old", days: 31},
		{name: "in use", days: 32, busy: true, kept: true},
	}
	for i, c := range cases {
		d, err := Open(c.name)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(d.Path, "data"), make([]byte, c.size), 0o600))
		used := now.AddDate(0, 0, -c.days)
		check(t, os.Chtimes(d.lock.Name(), used, used))
		if cases[i].dir = d; c.busy {
			defer d.Close()
		} else {
			check(t, d.lock.Abandon())
		}
	}
	d, err := Open("this")
	check(t, err)
	defer d.Close()
	d.prune(now, limits{age: defaultLimits.age, count: 10, bytes: 3 << 20})
	for _, c := range cases {
		if got := exists(c.dir.Path) || exists(c.dir.lock.Name()); got != c.kept {
			t.Errorf("%s: got kept %v, want %v", c.name, got, c.kept)
		}
	}
}

func TestOnlyTheLastRunIsKept(t *testing.T) {
	isolate(t)
	var dirs []*Dir
	for _, id := range []sheaf.RunID{"ended", "running", "last"} {
		d, err := OpenTemporary()
		check(t, err)
		d.SaveLast(sheaf.RunStub{ID: id}, "")
		if dirs = append(dirs, d); id != "running" {
			d.Close()
		}
	}
	if !exists(dirs[1].Path) {
		t.Error("got no directory of a run in progress, want it kept")
	}
	dirs[1].Close()
	if last := FindLast(); last == nil || last.Run != "last" || exists(dirs[0].Path) || exists(dirs[1].Path) || !exists(dirs[2].Path) {
		t.Errorf("got %+v and directories %v %v %v, want only the last",
			last, exists(dirs[0].Path), exists(dirs[1].Path), exists(dirs[2].Path))
	}
}

// TestLastingState: state expired after 30 days, and a monthly -resume then edited its items twice.
func TestLastingState(t *testing.T) {
	isolate(t)
	project, elsewhere := t.TempDir(), t.TempDir()
	t.Chdir(project)
	lasting, err := Open("lasting")
	check(t, err)
	lasting.Describe(nil, Description{IsLasting: true})
	description := Description{PythonStore: "key.0"} // a plain run does not end its lasting
	lasting.Describe(nil, description)
	store := description.pythonStore(lasting.Path)
	check(t, errors.Join(os.MkdirAll(filepath.Dir(store), 0o700), os.WriteFile(store, nil, 0o600), lasting.lock.Close()))
	oldPipeline, err := Open("pipeline")
	check(t, errors.Join(err, os.Mkdir(oldPipeline.AgentDir(), 0o700), oldPipeline.lock.Close()))
	t.Chdir(elsewhere)
	d, err := Open("this")
	check(t, err)
	defer d.Close()

	pruneAfter := func(days int, want bool) {
		t.Helper()
		d.prune(time.Now().AddDate(0, 0, days), limits{})
		if exists(lasting.Path) != want || exists(store) != want || !exists(oldPipeline.Path) {
			t.Fatalf("after %d days: got the state %v, its store %v and the pipeline %v; want %v, %[5]v and true", days,
				exists(lasting.Path), exists(store), exists(oldPipeline.Path), want)
		}
	}
	pruneAfter(400, true)
	check(t, os.Remove(project))
	pruneAfter(400, true) // it is missing only since now
	pruneAfter(89, true)
	pruneAfter(91, false)
}
