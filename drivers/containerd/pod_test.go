package containerd_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/plugin"
)

// inPod runs the driver in a mount namespace that hides the daemon's root unless the pod mounts it.
func inPod(t *testing.T, mounted bool) *plugin.Host {
	t.Helper()
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf("exec %q plugin %s", executable, containerd.Name)
	if !mounted {
		script = fmt.Sprintf("mount -t tmpfs none %q && %s", filepath.Join(filepath.Dir(daemon.Address), "root"), script)
	}
	h := plugin.NewHost(plugin.Config{
		Name: containerd.Name, Command: []string{"/usr/bin/unshare", "-m", "sh", "-c", script},
		SocketDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- h.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return h
}

// TestDriverInPod: a driver that does not see containerd's root can run no container, and says so.
func TestDriverInPod(t *testing.T) {
	n, _ := open(t, inPod(t, true), t.TempDir(), busybox(t, ""))
	wantExit(t, n.session.Run(n.sh("exit 3")), 3)

	got, err := inPod(t, false).Fingerprint(t.Context())
	if want := "does not see containerd's root"; err != nil || got.GetHealthy() || !strings.Contains(got.GetReason(), want) {
		t.Errorf("without the root: got %v, %v, want the reason %q", got, err, want)
	}
}
