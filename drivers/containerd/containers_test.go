package containerd_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/namespaces"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// waitTimeout is how long a test waits for other processes.
const waitTimeout = time.Minute

// dial connects to a daemon and returns a context with the driver's namespace.
func dial(t testing.TB, d *containerdtest.Daemon) (*client.Client, context.Context) {
	t.Helper()
	conn, err := client.New(d.Address, client.WithTimeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn, namespaces.WithNamespace(t.Context(), "sheaf")
}

// containerID returns the container's name in the driver of a node's state directory.
func containerID(n *node, start *driverpb.Start) string {
	n.t.Helper()
	d := containerd.New()
	if err := containerd.Init(d, n.stateDir); err != nil {
		n.t.Fatal(err)
	}
	return d.ContainerID(start.GetExecution())
}

func containerPid(t testing.TB, d *containerdtest.Daemon, container string) int {
	t.Helper()
	conn, ctx := dial(t, d)
	c, err := conn.LoadContainer(ctx, container)
	if err != nil {
		t.Fatal(err)
	}
	task, err := c.Task(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	return int(task.Pid())
}

func await(t testing.TB, desc string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(waitTimeout)
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline:
			inconclusive.Fatalf(t, "timed out waiting for %s after %v", desc, waitTimeout)
		}
	}
}

// containerCgroups lists the cgroups of a container, or of all with "*", in v1 or v2, with or without a systemd unit.
func containerCgroups(t *testing.T, container string) []string {
	t.Helper()
	var all []string
	for _, above := range []string{"", "*/", "*/*/"} {
		found, err := filepath.Glob("/sys/fs/cgroup/" + above + "sheaf-containers/" + container)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, found...)
	}
	return all
}

// TestNothingIsLeft runs forty containers, eight concurrently, and searches for leftovers.
func TestNothingIsLeft(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	const count, concurrency = 40, 8
	starts := make(chan *driverpb.Start, count)
	owned := map[string]bool{}
	for range count {
		start := n.sh("echo out; echo err >&2; exit 3")
		owned[containerID(n, start)] = true
		starts <- start
	}
	close(starts)
	var workers sync.WaitGroup
	for range concurrency {
		workers.Go(func() {
			for start := range starts {
				r := n.session.Run(start)
				wantExit(t, r, 3)
				if string(r.Stdout) != "out\n" || string(r.Stderr) != "err\n" {
					t.Errorf("got stdout %q and stderr %q, want out and err", r.Stdout, r.Stderr)
				}
			}
		})
	}
	workers.Wait()
	if err := n.session.Close(); err != nil {
		t.Fatal(err)
	}

	isOurs := func(name string) bool {
		for id := range owned {
			if strings.Contains(name, id) {
				return true
			}
		}
		return false
	}
	left := func(desc, name string) {
		if isOurs(name) {
			t.Errorf("got leftover %s %s, want none", desc, name)
		}
	}
	conn, ctx := dial(t, daemon)
	list, err := conn.ContainerService().List(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range list {
		left("container", c.ID)
	}
	if err := conn.SnapshotService("overlayfs").Walk(ctx, func(_ context.Context, info snapshots.Info) error {
		left("snapshot", info.Name)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for _, name := range containerCgroups(t, "*") {
		left("cgroup", name)
	}
	pipes, err := filepath.Glob(filepath.Join(n.stateDir, "containerd", "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range pipes {
		left("pipe", name)
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	left("mount", string(mounts))
	shims, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range shims {
		// A shim may need a moment to exit after it has reported that.
		await(t, "the end of the shims", func() bool {
			data, err := os.ReadFile(path)
			return err != nil || !strings.Contains(string(data), "shim") || !isOurs(string(data))
		})
	}
}

// TestTwoDrivers: a restarted driver terminates the leftover containers of its own state directory and of no other,
// even if the executions have the same names.
func TestTwoDrivers(t *testing.T) {
	image := busybox(t, "")
	one, _ := open(t, containerd.New(), t.TempDir(), image)
	two, _ := open(t, containerd.New(), t.TempDir(), image)
	first, second := one.sh(tickScript), two.sh(tickScript)
	if first.GetExecution() != second.GetExecution() {
		t.Fatal("got different execution IDs, want equal ones")
	}
	one.session.Start(first)
	two.session.Start(second)
	one.session.Printed(first.GetExecution(), "tick 3\n")
	two.session.Printed(second.GetExecution(), "tick 3\n")
	pid := containerPid(t, daemon, containerID(two, second))
	_ = two.session.Cancel() // always the error of the context
	if isDead(pid) {
		t.Error("the container exited with its session, want it running")
	}
	open(t, containerd.New(), two.stateDir, image)
	if !isDead(pid) {
		t.Error("the unknown container still runs, want it removed")
	}
	one.session.Stop(first.GetExecution(), "SIGUSR1", longGrace)
	wantExit(t, one.session.Wait(first.GetExecution()), 7)
}
