package wasm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
)

// probeModule builds testdata/probe for wasip1.
func probeModule(t testing.TB) []byte {
	t.Helper()
	out := drivertest.BuildPackage(t, "github.com/sheaf-run/agent/drivers/wasm/testdata/probe", "wasip1", "wasm")
	b, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func mustWrite(t testing.TB, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// Each barrier must hold alone: guestfs must, too, if the kernel has no Landlock.
func unconfined(s *fixture) { s.driver.pool.scope = nil }

func TestMounts(t *testing.T) {
	t.Run("confined", func(t *testing.T) { testMounts(t, newFixture(t, Options{})) })
	t.Run("by guestfs alone", func(t *testing.T) {
		s := newFixture(t, Options{})
		unconfined(s)
		testMounts(t, s)
	})
}

func testMounts(t *testing.T, s *fixture) {
	base := filepath.Dir(s.state)
	in, in2, out, secret := base+"/exec/in", base+"/exec/in2", base+"/exec/out", base+"/secret"
	mustWrite(t, in+"/a.txt", "of the input")
	mustWrite(t, in2+"/sub/b.txt", "second")
	mustWrite(t, secret, "of the host")
	if err := os.Mkdir(out, 0o755); err != nil {
		t.Fatal(err)
	}
	probe := s.start(probeModule(t))
	run := func(mounts []*driverpb.Mount, args ...string) string {
		t.Helper()
		start := s.cloneStart(probe)
		start.ConfigJson, start.Mounts = moduleConfig(t, "/probe.wasm", args...), mounts
		r := s.Run(start)
		if r.Exited.ExitCode != 0 || r.Exited.Signal != "" {
			t.Fatalf("%v: got %v with stderr %q, want exit code 0", args, r.Exited, r.Stderr)
		}
		return string(r.Stdout)
	}
	all := []*driverpb.Mount{
		{Source: in, Target: "/input_images/volume1", ReadOnly: true},
		{Source: in2, Target: "/input_images/volume2", ReadOnly: true},
		{Source: out, Target: "/output_images"},
		{Source: secret, Target: "/sheaf/shard.jsonl", ReadOnly: true},
	}
	tree := "/input_images true\n/input_images/volume1 true\n/input_images/volume1/a.txt false\n" +
		"/input_images/volume2 true\n/input_images/volume2/sub true\n/input_images/volume2/sub/b.txt false\n" +
		"/output_images true\n/sheaf true\n/sheaf/shard.jsonl false\n/tmp true\n"
	if got := run(all, "names", "/"); got != tree {
		t.Errorf("the tree is\n%swant\n%s", got, tree)
	}
	if got := run(nil, "names", "/"); got != "/tmp true\n" {
		t.Errorf("without mounts: got tree %q, want an empty /tmp", got)
	}
	if got := run(all, "links", "/sheaf"); got != "shard.jsonl \"of the host\" false\n" {
		t.Errorf("mounted file: got %q, want the host's content", got)
	}
	nested := []*driverpb.Mount{{Source: in, Target: "/", ReadOnly: true}, {Source: out, Target: "/made/out"},
		{Source: in2, Target: "/made"}}
	if got, want := run(nested, "names", "/"),
		"/a.txt false\n/made true\n/made/out true\n/made/sub true\n/made/sub/b.txt false\n"; got != want {
		t.Errorf("nested mounts are\n%swant\n%s", got, want)
	}
	if got := run(all, "files", "/output_images"); got != "" {
		t.Errorf("file calls: got %s, want no failures", got)
	}

	for range 2 { // the second guest must not find the files of the first
		if got := run(all, "files", "/tmp") + run(all, "posix", "/tmp"); got != "" {
			t.Errorf("file calls in /tmp: got %s, want no failures", got)
		}
	}
	if got := run([]*driverpb.Mount{{Source: out, Target: "/out"}}, "move", "/out"); got != "" { // programs copy the file after EXDEV
		t.Errorf("from /tmp to an output: got %s, want EXDEV", got)
	}
	if got := run([]*driverpb.Mount{{Source: out, Target: "/tmp/out"}}, "posix", "/tmp/out"); got != "" {
		t.Errorf("special cases: got %s, want no failures", got)
	}
	for name, want := range map[string]os.FileMode{"b": 0o755, "b/file": 0o644} {
		if info, err := os.Stat(filepath.Join(out, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: got %v, %v, want mode %v", name, info, err, want)
		}
	}
	probe.DiskBytes = 3<<20 + 1<<19
	if got, want := run(nil, "fill"), "3 true\n3 true\n"; got != want {
		t.Errorf("files that fit into /tmp, and whether it is full: got %q, want %q", got, want)
	}

	got := run(all, "escape", "/output_images", "/input_images/volume1/a.txt", "/etc/shadow", secret)
	if got != "" {
		t.Errorf("got an escape %s, want none", got)
	}
	if b, _ := os.ReadFile(secret); string(b) != "of the host" {
		t.Errorf("got %q in the host's file, want it unchanged", b)
	}
}

// Links that the host left in a mount do not lead a guest out of it either.
func TestLinksOfTheHost(t *testing.T) {
	s := newFixture(t, Options{})
	unconfined(s)
	base := filepath.Dir(s.state)
	mustWrite(t, base+"/secret", "of the host")
	mustWrite(t, base+"/exec/in/real", "inside")
	for name, to := range map[string]string{
		"absolute": base + "/secret", "dots": "../../secret", "fine": "real", "loop": "loop", "dangling": "none",
		"proc": "/proc/self/environ",
	} {
		if err := os.Symlink(to, base+"/exec/in/"+name); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(base+"/exec/in/fifo", 0o644); err != nil {
		t.Fatal(err)
	}
	start := s.start(probeModule(t), "links", "/in")
	start.Mounts = []*driverpb.Mount{{Source: base + "/exec/in", Target: "/in", ReadOnly: true}}
	want := []string{`absolute "" true`, `dangling "" true`, `dots "" true`, `fifo "" true`, `fine "inside" false`, `loop "" true`,
		`proc "" true`, `real "inside" false`}
	if got := strings.Split(strings.TrimSpace(string(s.Run(start).Stdout)), "\n"); strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("reads\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// Executions with neighboring staging directories share workers, although each worker is confined.
func TestConfinedWorkersAreReused(t *testing.T) {
	s := newFixture(t, Options{Lanes: 1})
	base := filepath.Dir(s.state)
	start := s.start(noopModule)
	pids := map[int]bool{}
	for _, name := range []string{"one", "two", "three", "four", "five", "six"} {
		mustWrite(t, base+"/stage/"+name+"/in/a", "")
		mustWrite(t, base+"/runs/"+name+"/out/b", "")
		next := s.cloneStart(start)
		next.Mounts = []*driverpb.Mount{
			{Source: base + "/stage/" + name + "/in", Target: "/in", ReadOnly: true},
			{Source: base + "/runs/" + name + "/out", Target: "/out"},
		}
		if x := s.Run(next).Exited; x.ExitCode != 0 || x.NotStarted {
			t.Fatalf("got %v, want exit code 0", x)
		}
		waitFor(t, "the worker idles", func() bool {
			s.driver.pool.mu.Lock()
			defer s.driver.pool.mu.Unlock()
			for _, c := range s.driver.pool.idle {
				pids[c.cmd.Process.Pid] = true
			}
			return len(s.driver.pool.idle) > 0
		})
	}
	if len(pids) > 3 {
		t.Errorf("%d workers for six executions, want 3 at most", len(pids))
	}
}

// Names are bytes: a guest sees them unchanged.
func TestHostileNames(t *testing.T) {
	s := newFixture(t, Options{})
	in := filepath.Dir(s.state) + "/exec/in"
	names := []string{" lead", "$HOME", "*", "-rf", ".hidden", "c:\\d", "new\nline", "quote\"s'", strings.Repeat("n", 250), "tab\t", "é",
		"\xff\xfe"}
	slices.Sort(names) // the order of Go's ReadDir
	var want strings.Builder
	for _, n := range names {
		mustWrite(t, in+"/"+n, "x")
		want.WriteString("/in/" + n + " false\n")
	}
	start := s.start(probeModule(t), "names", "/in")
	start.Mounts = []*driverpb.Mount{{Source: in, Target: "/in", ReadOnly: true}}
	if got := string(s.Run(start).Stdout); got != want.String() {
		t.Errorf("sees %q, want %q", got, want.String())
	}
}

// No call can change an input, not even through a descriptor.
func TestInputsAreReadOnly(t *testing.T) {
	s := newFixture(t, Options{})
	in := filepath.Dir(s.state) + "/exec/in"
	mustWrite(t, in+"/a", "as it was")
	before, err := os.Stat(in + "/a")
	if err != nil {
		t.Fatal(err)
	}
	start := s.start(goModule(t), "tamper", "/in", "a")
	start.Mounts = []*driverpb.Mount{{Source: in, Target: "/in", ReadOnly: true}}
	if got := string(s.Run(start).Stdout); got != "" {
		t.Errorf("got forbidden operations %s, want none", got)
	}
	after, err := os.Stat(in + "/a")
	if err != nil || after.Mode() != before.Mode() || !after.ModTime().Equal(before.ModTime()) || after.Size() != before.Size() {
		t.Errorf("got input %v, %v, want it unchanged", after, err)
	}
	if entries, _ := os.ReadDir(in); len(entries) != 1 {
		t.Errorf("got input files %v, want one", entries)
	}
}

// Rejecting memory to one guest does not affect the others.
func TestMemoryOfNeighbours(t *testing.T) {
	s := newFixture(t, Options{Lanes: 2})
	neighbor := s.start(goModule(t), "sleep", "3600")
	s.Start(neighbor)
	s.Printed(neighbor.Execution, "ready")
	grow := s.cloneStart(neighbor)
	grow.ConfigJson = moduleConfig(t, "/program.wasm", "grow", "256")
	if x := s.Run(grow).Exited; !x.OutOfMemory || x.ExitCode != 2 || x.PeakMemoryBytes > 32<<20 {
		t.Errorf("exited = %v, want Go's own exit code 2 and out of memory", x)
	}
	s.Stop(neighbor.Execution, "", 0)
	if x := s.Wait(neighbor.Execution).Exited; x.OutOfMemory || x.Signal != "SIGKILL" {
		t.Errorf("neighbor: got %v, want SIGKILL without OOM", x)
	}
}
