package containerexec

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/drivers/exec"
)

func TestMain(m *testing.M) {
	if slices.Equal(os.Args[1:], []string{"plugin", InitName}) {
		os.Exit(InitMain())
	}
	drivertest.Main(m, Name, func() drivers.Driver { return New() })
}

// launch runs a task through a stand-in for Apptainer, which runs a script and then init. It has no container: paths are the host's.
func launch(t *testing.T, script string, start *driverpb.Start) *driverpb.Exited {
	t.Helper()
	self, err := selfPath()
	if err != nil {
		t.Fatal(err)
	}
	dir, d := t.TempDir(), New()
	d.program = filepath.Join(dir, Name)
	d.prepared[""] = &image{}
	if err := os.WriteFile(d.program, []byte(script+"\nexec '"+self+"' plugin "+InitName), 0o600); err != nil {
		t.Fatal(err)
	}
	start.ConfigJson = []byte(`{"image": "i", "args": ["true"], "work_dir": "` + dir + `"}`)
	c, err := runtime{d}.Command(exec.Launch{Start: start, Dir: dir, Tmp: dir, Stdio: []uintptr{0, 1, 2}})
	if err != nil {
		return &driverpb.Exited{NotStarted: true, Error: err.Error()}
	}
	pid, err := syscall.ForkExec("/bin/sh", append([]string{"sh", "-e"}, c.Argv...), &syscall.ProcAttr{Env: c.Env, Files: c.Files})
	if err != nil {
		t.Fatal(err)
	}
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(pid, &status, 0, nil); err != nil {
		t.Fatal(err)
	}
	x := &driverpb.Exited{ExitCode: int32(status.ExitStatus())}
	c.Finish(x)
	return x
}

func wantSuccess(t *testing.T, x *driverpb.Exited) {
	t.Helper()
	if x.GetNotStarted() || x.GetExitCode() != 0 {
		t.Errorf("got %v, want success", x)
	}
}

func TestInputIsReplacedWhileApptainerStarts(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	in := filepath.Join(dir, "in")
	if err := os.Mkdir(in, 0o700); err != nil {
		t.Fatal(err)
	}
	start := &driverpb.Start{Network: "host", Mounts: []*driverpb.Mount{{Source: in, Target: in, ReadOnly: true, NoSymlinks: true}}}
	wantSuccess(t, launch(t, "", start))
	x := launch(t, "cd '"+dir+"'; mv in moved; mkdir other; ln -s other in", start)
	if !x.GetNotStarted() || !strings.Contains(x.GetError(), "was replaced") {
		t.Errorf("got %v, want an error that the directory was replaced", x)
	}
}

func TestVersionsWithoutCwd(t *testing.T) {
	const script = `for arg; do [ "$arg" != --cwd ] || { echo "unknown flag: --cwd" >&2; exit 1; }; done`
	wantSuccess(t, launch(t, script, &driverpb.Start{Network: "host"}))
}

func TestNodeWithoutNetworkNamespaces(t *testing.T) {
	original := netNamespaceLimitFile
	t.Cleanup(func() { netNamespaceLimitFile = original })
	netNamespaceLimitFile = filepath.Join(t.TempDir(), "limit")
	if err := os.WriteFile(netNamespaceLimitFile, []byte("0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantSuccess(t, launch(t, "", &driverpb.Start{Network: "host"}))
	x := launch(t, "", &driverpb.Start{})
	for _, want := range []string{"user.max_net_namespaces", `network = "host"`} {
		if !x.GetNotStarted() || !strings.Contains(x.GetError(), want) {
			t.Errorf("got %v, want not started with %s", x, want)
		}
	}
}
