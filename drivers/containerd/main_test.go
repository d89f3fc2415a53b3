package containerd_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/drivers/supervisor"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// daemon is the shared containerd of the tests. Tests that kill the daemon have their own.
var daemon *containerdtest.Daemon

// longGrace is a grace that no test waits for.
const longGrace = time.Minute

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[2] == "supervisor" {
		os.Exit(supervisor.Main(os.Args[3:]))
	}
	if len(os.Args) == 3 && os.Args[1] == "plugin" {
		plugin.Serve(containerd.Name, containerd.New())
		os.Exit(0)
	}
	needs.RequireForPackage(needs.CheckRoot(), needs.CheckPrograms("containerd", "runc", "/bin/busybox"))
	os.Exit(runWithDaemon(m))
}

// runWithDaemon runs the tests with the daemon.
func runWithDaemon(m *testing.M) int {
	if err := cgroup.Settle(); err != nil { // as the agent does
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	var err error
	if daemon, err = containerdtest.Start(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if err := os.Setenv(containerd.AddressVariable, daemon.Address); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if err := os.Setenv(containerd.HostsVariable, filepath.Dir(daemon.Address)); err != nil { // not the machine's mirrors
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	code := m.Run()
	if err := daemon.Stop(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}

// config is a task's config block.
func config(t testing.TB, image string, args ...string) []byte {
	return configWith(t, map[string]any{"image": image, "args": args})
}

func configWith(t testing.TB, block map[string]any) []byte {
	t.Helper()
	b, err := json.Marshal(block)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// subject runs the suite's program from an image.
func subject(t *testing.T) drivertest.Subject {
	program, err := os.ReadFile(drivertest.Build(t, "linux", ""))
	if err != nil {
		t.Fatal(err)
	}
	image := containerdtest.Busybox(t)
	image.Ref, image.Entrypoint = "sheaf.test/program:1", []string{"/bin/program"}
	image.Files["bin/program"] = program
	archive := "docker-archive:" + containerdtest.DockerArchive(t, image)
	return drivertest.Subject{
		New: func(t *testing.T) drivers.Driver {
			return drivertest.Hosted(t, containerd.Name, containerd.AddressVariable+"="+daemon.Address)
		},
		Config: func(t *testing.T, args ...string) []byte { return config(t, archive, args...) },
		Bad: map[string][]byte{
			"no image":            []byte(`{"args":["x"]}`),
			"a missing archive":   []byte(`{"image":"docker-archive:/nonexistent.tar"}`),
			"a malformed name":    []byte(`{"image":"UPPER CASE"}`),
			"an unknown argument": []byte(`{"image":"a","nope":1}`),
		},
		Can: drivertest.Capabilities{Program: true, Signals: true, Mounts: true, WorkDir: true, Memory: true, Pids: true, Peak: true,
			NoSymlinks: true},
		Short: 40,
		Env:   []string{"PATH", "HOSTNAME", "HOME"},
	}
}

func TestConformance(t *testing.T) {
	s := subject(t)
	s.Can.Survive = true
	drivertest.Run(t, s)
}

// TestPooledConformance: a program finds the same in a pooled container as in a separate one.
func TestPooledConformance(t *testing.T) {
	s := subject(t)
	s.Share, s.Short, s.Can.Pool = "a task", 0, true
	drivertest.Run(t, s)
}

// node is a driver with an open session and busybox prepared.
type node struct {
	t        testing.TB
	driver   drivers.Driver
	session  *drivertest.Session
	stateDir string
	image    string
	handle   string
	count    int
}

// busybox returns an archive of busybox with the given user.
func busybox(t testing.TB, user string) string {
	image := containerdtest.Busybox(t)
	image.User = user
	return "docker-archive:" + containerdtest.DockerArchive(t, image)
}

// busyboxWithUsers adds a user named worker with the ID 1234.
func busyboxWithUsers(t testing.TB, user string) string {
	image := containerdtest.Busybox(t)
	image.User, image.Passwd = user, "root:x:0:0::/:/bin/sh\nworker:x:1234:2345::/:/bin/sh\n"
	return "docker-archive:" + containerdtest.DockerArchive(t, image)
}

// open has d recover the known executions of a state directory, and prepares the image.
func open(t testing.TB, d drivers.Driver, stateDir, image string, known ...*driverpb.Known) (*node, []string) {
	t.Helper()
	if local, ok := d.(*containerd.Driver); ok {
		containerd.SetIdleTTL(local, time.Hour) // so that none expires during a test
	}
	rec, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: stateDir, Known: known})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, driver: d, stateDir: stateDir, image: image}
	got, err := d.Prepare(t.Context(), &driverpb.PrepareRequest{Run: "r", ConfigJson: config(t, image, "true"), StateDir: stateDir})
	if err != nil {
		t.Fatal(err)
	}
	n.handle = got.GetHandle()
	n.session = drivertest.Open(t, d, rec.GetRunning()...)
	return n, rec.GetRunning()
}

// start returns a Start of a program with arguments.
func (n *node) start(args ...string) *driverpb.Start {
	n.t.Helper()
	n.count++
	return &driverpb.Start{
		Execution: fmt.Sprintf("r.%d.1", n.count), Handle: n.handle, ConfigJson: config(n.t, n.image, args...),
		CpuMhz: 100, MemoryBytes: 64 << 20, Pids: 32, Network: "none",
	}
}

// sh returns a Start of a shell script.
func (n *node) sh(script string) *driverpb.Start {
	n.t.Helper()
	return n.start("/bin/sh", "-c", script)
}

func wantExit(t testing.TB, r *drivertest.Result, code int32) {
	t.Helper()
	if x := r.Exited; x.GetExitCode() != code || x.GetSignal() != "" || x.GetNotStarted() || x.GetError() != "" {
		t.Errorf("exited = %v, want exit code %d; stdout %q, stderr %q", x, code, r.Stdout, r.Stderr)
	}
}
