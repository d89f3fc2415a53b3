package scratch

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// createEnv is the environment variable that makes the test binary create a directory and end without removing it, like a
// killed agent.
const createEnv = "SCRATCH_MAKE"

func TestMain(m *testing.M) {
	if os.Getenv(createEnv) != "" {
		d, err := New()
		if err != nil {
			panic(err)
		}
		_, _ = os.Stdout.WriteString(d.Path)
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func TestRankLocations(t *testing.T) {
	disk := func(gib int64) location { return location{free: gib << 30} }
	ram := func(gib int64) location { return location{free: gib << 30, inRAM: true} }
	for _, c := range []struct {
		name   string
		places map[string]location
		want   []string
	}{
		{"the usual place", map[string]location{"/tmp": disk(3), "/var/tmp": disk(90), "/home": disk(9)},
			[]string{"/tmp", "/var/tmp", "/home"}},
		{"/tmp in RAM", map[string]location{"/tmp": ram(60), "/var/tmp": disk(5), "/home": disk(9)}, []string{"/var/tmp", "/home", "/tmp"}},
		{"little space", map[string]location{"/tmp": disk(0), "/var/tmp": disk(1), "/home": disk(9)},
			[]string{"/home", "/var/tmp", "/tmp"}},
		{"little space everywhere", map[string]location{"/tmp": disk(0), "/var/tmp": ram(9), "/home": disk(1)},
			[]string{"/home", "/tmp", "/var/tmp"}},
		{"only RAM", map[string]location{"/tmp": ram(1), "/var/tmp": ram(2)}, []string{"/var/tmp", "/tmp"}},
		{"nothing known", nil, []string{"/tmp"}},
	} {
		var got []string
		for _, p := range rankLocations([]string{"/tmp", "/var/tmp", "/home"}, func(path string) (location, error) {
			p, ok := c.places[path]
			if !ok {
				return p, errors.New("unknown")
			}
			p.path = path
			return p, nil
		}) {
			got = append(got, p.path)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// TestOnDisk: with /tmp in RAM, the data goes to a disk, and with nothing but RAM, the directory says so.
func TestOnDisk(t *testing.T) {
	needs.Root(t)
	ram := t.TempDir()
	if err := unix.Mount("tmpfs", ram, "tmpfs", 0, "size=1m"); err != nil {
		t.Fatalf("mount a file system in RAM: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(ram, 0); err != nil {
			t.Error(err)
		}
	})
	disk := filepath.Join(t.TempDir(), "missing", "yet")
	for _, c := range []struct {
		places []string
		in     string
		inRAM  bool
	}{{[]string{ram, disk}, disk, false}, {[]string{ram, ram + "/cache"}, ram, true}} {
		d, err := rankLocations(c.places, measure)[0].create()
		if err != nil {
			t.Fatal(err)
		}
		if filepath.Dir(d.Path) != c.in || d.InRAM != c.inRAM {
			t.Errorf("%v: got %s, in RAM %v, want a disk if there is one", c.places, d.Path, d.InRAM)
		}
		if err := d.Remove(); err != nil {
			t.Error(err)
		}
	}
}

// TestClear: the directories of killed programs are deleted, and those of running ones and of other users are not.
func TestClear(t *testing.T) {
	needs.Root(t)
	t.Setenv("TMPDIR", t.TempDir())
	running, err := New()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = []string{createEnv + "=1", "TMPDIR=" + os.Getenv("TMPDIR")}
	left, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	foreign := filepath.Join(os.Getenv("TMPDIR"), prefix+"foreign")
	if err := errors.Join(os.Mkdir(foreign, 0o755), os.Lchown(foreign, 65534, 65534)); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(os.Getenv("TMPDIR"), prefix+"link")
	if err := os.Symlink(t.TempDir(), link); err != nil {
		t.Fatal(err)
	}
	if err := Clear(); err != nil {
		t.Error(err)
	}
	for path, want := range map[string]bool{running.Path: true, string(left): false, foreign: true, link: true} {
		if _, err := os.Lstat(path); (err == nil) != want {
			t.Errorf("%s: got exists = %v, want %v", path, err == nil, want)
		}
	}
	if err := running.Remove(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(running.Path); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("after Remove: got %v, want ENOENT", err)
	}
}

// TestStaysBehind: a project that holds TMPDIR does not send the directory to its tasks.
func TestStaysBehind(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	d, err := New()
	if err != nil {
		t.Fatal(err)
	}
	rules, err := os.ReadFile(filepath.Join(d.Path, ".sheafignore"))
	if err := errors.Join(err, d.Remove()); err != nil || string(rules) != "*\n" {
		t.Errorf(".sheafignore: got %q, %v; want *", rules, err)
	}
}
