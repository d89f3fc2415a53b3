package containerd_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// fingerprintSnapshotter returns the snapshotter in a driver's fingerprint, or the reason why it is unhealthy.
func fingerprintSnapshotter(t *testing.T) (name, reason string) {
	t.Helper()
	fp, err := containerd.New().Fingerprint(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return fp.GetAttributes()["driver.containerd.snapshotter"], fp.GetReason()
}

// TestSnapshotter: after a change of the snapshotter, images that were unpacked with the former one run, and containers
// that run with it are recovered and removed.
func TestSnapshotter(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	start := n.sh(tickScript)
	n.session.Start(start)
	n.session.Printed(start.GetExecution(), "tick 3\n")
	_ = n.session.Cancel() // always the error of the context

	t.Setenv(containerd.SnapshotterVariable, "native")
	if name, reason := fingerprintSnapshotter(t); name != "native" {
		t.Fatalf("got snapshotter %q, %s, want native", name, reason)
	}
	second, running := open(t, containerd.New(), n.stateDir, n.image, &driverpb.Known{Execution: start.GetExecution()})
	if len(running) != 1 {
		t.Fatalf("got running %q, want one", running)
	}
	if second.handle != n.handle {
		t.Errorf("got handle %s, want %s", second.handle, n.handle)
	}
	second.session.Stop(start.GetExecution(), "SIGUSR1", longGrace)
	wantExit(t, second.session.Wait(start.GetExecution()), 7)
	second.count = 1
	wantExit(t, second.session.Run(second.pooled("exit 3")), 3)
	conn, ctx := dial(t, daemon)
	// The earlier container is removed in the background, after its exit was reported.
	ids := slices.DeleteFunc(pooledContainers(second), func(id string) bool { return id == containerID(n, start) })
	if len(ids) != 1 {
		t.Fatalf("got new containers %q, want one", ids)
	}
	if c, err := conn.ContainerService().Get(ctx, ids[0]); err != nil || c.Snapshotter != "native" {
		t.Errorf("new container: got snapshotter %q, %v, want native", c.Snapshotter, err)
	}
	if err := second.session.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.SnapshotService("overlayfs").Stat(ctx, containerID(n, start)); err == nil {
		t.Error("the earlier container's snapshot still exists, want it removed")
	}

	t.Setenv(containerd.SnapshotterVariable, "nosuch")
	if name, reason := fingerprintSnapshotter(t); name != "" || !strings.Contains(reason, `"nosuch": containerd has none of this name`) ||
		!strings.Contains(reason, "native, overlayfs") {
		t.Errorf("unknown snapshotter: got %q, %s, want none and a list of the loaded ones", name, reason)
	}
}

// TestSnapshotterFallback: containerd offers overlayfs on a file system that cannot carry it, as in a container. The
// driver uses another snapshotter.
func TestSnapshotterFallback(t *testing.T) {
	base := t.TempDir()
	for _, dir := range []string{"lower", "upper", "work", "merged"} {
		if err := os.Mkdir(filepath.Join(base, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := unix.Mount("tmpfs", filepath.Join(base, "upper"), "tmpfs", 0, "size=64m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(filepath.Join(base, "upper"), 0) })
	for _, dir := range []string{"upper/files", "upper/work"} {
		if err := os.Mkdir(filepath.Join(base, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	merged := filepath.Join(base, "merged")
	if err := unix.Mount("overlay", merged, "overlay", 0,
		fmt.Sprintf("lowerdir=%[1]s/lower,upperdir=%[1]s/upper/files,workdir=%[1]s/upper/work", base)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(merged, 0) })
	t.Setenv("TMPDIR", merged)
	private, err := containerdtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := private.Stop(); err != nil {
			t.Error(err)
		}
	})
	t.Setenv(containerd.AddressVariable, private.Address)
	if name, reason := fingerprintSnapshotter(t); name != "native" {
		t.Errorf("got snapshotter %q, %s, want native", name, reason)
	}
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	wantExit(t, n.session.Run(n.sh("exit 4")), 4)
	t.Setenv(containerd.SnapshotterVariable, "overlayfs")
	if name, reason := fingerprintSnapshotter(t); name != "" || !strings.Contains(reason, `"overlayfs": `) {
		t.Errorf("overlayfs configured: got %q, %s, want none and the reason", name, reason)
	}
}
