package publish

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// counterEnv is the environment variable that makes TestWithoutLocks count in a directory.
const counterEnv = "SHEAF_TEST_COUNTS_IN"

// TestWithoutLocks: several processes replace an object again and again, on a file system where their locks have no
// effect on each other, like those of two clients of a file server. None overwrites a version that it has not read.
func TestWithoutLocks(t *testing.T) {
	needs.Programs(t, "strace")
	const each, processes = 10, 3
	if dir := os.Getenv(counterEnv); dir != "" {
		p := openDestination(t, dir)
		for range each {
			count(t, p)
		}
		return
	}
	dir := t.TempDir()
	var all sync.WaitGroup
	for range processes {
		all.Go(func() {
			cmd := exec.Command("strace", "-f", "--seccomp-bpf", "-qq", "-o", os.DevNull, "-e", "trace=flock", "-e",
				"inject=flock:retval=0", os.Args[0], "-test.run=^TestWithoutLocks$")
			cmd.Env = append(os.Environ(), counterEnv+"="+dir)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
	all.Wait()
	got, err := os.ReadFile(filepath.Join(dir, "run", "m"))
	if err != nil || string(got) != strconv.Itoa(each*processes) {
		t.Errorf("%d processes with %d increments each: got %s (%v), want their product", processes, each, got, err)
	}
}

func openDestination(t *testing.T, dir string) *dirDestination {
	t.Helper()
	p, err := Config{Dirs: []string{dir}}.Open("file://" + dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p.(*dirDestination)
}

// count adds one to the number in an object.
func count(t *testing.T, p *dirDestination) {
	t.Helper()
	for {
		data, version, err := p.Get(t.Context(), "run/m")
		n := 0
		if err == nil {
			n, err = strconv.Atoi(string(data))
		} else if version == "" {
			err = nil
		}
		if err != nil {
			t.Fatal(err)
		}
		err = p.Replace(t.Context(), "run/m", []byte(strconv.Itoa(n+1)), version)
		if err == nil {
			return
		}
		if !errors.Is(err, ErrVersionMismatch) {
			t.Fatal(err)
		}
	}
}

// TestWriterThatStops: a writer stops after it was decided that its version comes next, and before that version is
// visible. The next writer makes it visible. When the first one continues, it changes nothing.
func TestWriterThatStops(t *testing.T) {
	dir := t.TempDir()
	stopped, other := openDestination(t, dir), openDestination(t, dir)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(stopped.Replace(t.Context(), "m", []byte("one"), ""))
	_, one, err := stopped.Get(t.Context(), "m")
	must(err)
	must(stopped.propose(".m.new-x", []byte("two")))
	must(stopped.root.Rename(".m.new-x", ".m"+successionInfix+one))

	if err := other.Replace(t.Context(), "m", []byte("three"), one); !errors.Is(err, ErrVersionMismatch) {
		t.Fatalf("a second version after the first: got %v, want a version mismatch", err)
	}
	data, two, err := other.Get(t.Context(), "m")
	if must(err); string(data) != "two" {
		t.Fatalf("got %q, want the version that was decided", data)
	}
	must(other.Replace(t.Context(), "m", []byte("three"), two))

	for _, late := range []string{one, two} {
		if err := stopped.replaceVersion(t.Context(), ".m.new-y"+late, "m", []byte("late"), late); err == nil {
			t.Errorf("a late version was accepted")
		}
	}
	if data, _, err := other.Get(t.Context(), "m"); err != nil || string(data) != "three" {
		t.Errorf("got %q, %v, want three", data, err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("got %v (%v), want only the object", entries, err)
	}
}
