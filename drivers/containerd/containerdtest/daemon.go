// Package containerdtest gives tests a containerd of their own, and images without a registry.
package containerdtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	client "github.com/containerd/containerd/v2/client"

	"github.com/moby/sys/mountinfo"

	"github.com/sheaf-run/agent/internal/wait"
)

const (
	startTimeout = time.Minute           // how long the daemon may take to respond
	pollInterval = 20 * time.Millisecond // a new daemon may refuse connections, or report that it is not ready
)

// Daemon is a containerd with its own socket, images and state.
type Daemon struct {
	Address string
	dir     string
	cmd     *exec.Cmd
	log     *bytes.Buffer
}

// Start starts a daemon that keeps all its files below a new directory. The caller must stop it.
func Start() (*Daemon, error) {
	// Unix sockets need short paths, so the directory is not one of the test's.
	dir, err := os.MkdirTemp("", "sheaf-ctrd-")
	if err != nil {
		return nil, err
	}
	d := &Daemon{Address: filepath.Join(dir, "c.sock"), dir: dir}
	conf := fmt.Sprintf(`version = 2
root = %q
state = %q
disabled_plugins = [
  "io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs",
  "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs", "io.containerd.snapshotter.v1.devmapper",
]
[grpc]
  address = %q
[timeouts]
`, filepath.Join(dir, "root"), filepath.Join(dir, "state"), d.Address)
	// The default timeouts for shims suit idle machines: on a busy one containerd would kill a slow shim, or
	// report its state as unknown.
	for _, name := range []string{"shim.cleanup", "shim.load", "shim.shutdown", "task.state"} {
		conf += fmt.Sprintf("  \"io.containerd.timeout.%s\" = %q\n", name, startTimeout)
	}
	if err := os.WriteFile(filepath.Join(dir, "config.toml"), []byte(conf), 0o600); err != nil {
		return nil, err
	}
	return d, d.Run()
}

// Run starts the process. It can be called again after Kill.
func (d *Daemon) Run() error {
	// A client would take a killed daemon's socket for a daemon that refuses connections.
	if err := os.Remove(d.Address); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	d.log = &bytes.Buffer{}
	d.cmd = exec.Command("containerd", "--config", filepath.Join(d.dir, "config.toml"))
	d.cmd.Stdout, d.cmd.Stderr = d.log, d.log
	if err := d.cmd.Start(); err != nil {
		return fmt.Errorf("start containerd (make system-packages installs it): %w", err)
	}
	ctx, stop := context.WithTimeout(context.Background(), startTimeout)
	defer stop()
	for {
		err := d.checkServing(ctx)
		if err == nil {
			return nil
		}
		if wait.Sleep(ctx, pollInterval) != nil {
			d.Kill()
			return fmt.Errorf("containerd: %w\n%s", err, d.log)
		}
	}
}

// checkServing checks that the daemon responds. If its socket exists but is not listening yet, the connection is refused.
func (d *Daemon) checkServing(ctx context.Context) error {
	probe, err := net.Dial("unix", d.Address) // the client would wait a second before its next attempt
	if err != nil {
		return err
	}
	_ = probe.Close()
	conn, err := client.New(d.Address, client.WithTimeout(startTimeout))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ok, err := conn.IsServing(ctx)
	if err == nil && !ok {
		err = errors.New("it does not serve yet")
	}
	return err
}

// Kill kills the daemon. Its shims and their containers continue.
func (d *Daemon) Kill() {
	_ = d.cmd.Process.Kill()
	_ = d.cmd.Wait()
}

// Stop removes every container of every namespace, terminates the daemon, and removes its directory. If the daemon was
// killed, Stop kills its shims and their containers.
func (d *Daemon) Stop() error {
	if d.cmd.ProcessState == nil {
		d.removeContainers()
	}
	_ = d.cmd.Process.Signal(syscall.SIGTERM)
	_ = d.cmd.Wait()
	d.killShims()
	return d.removeDir()
}

// removeDir removes the directory. It first unmounts the mounts of containers that could not be removed.
// Killed processes may need a moment to end.
func (d *Daemon) removeDir() error {
	for deadline := time.Now().Add(startTimeout); ; time.Sleep(pollInterval) {
		mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(d.dir))
		if err != nil {
			return err
		}
		for _, m := range slices.Backward(mounts) {
			_ = syscall.Unmount(m.Mountpoint, syscall.MNT_DETACH)
		}
		err = os.RemoveAll(d.dir)
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// killShims kills the remaining shims, and their children first: these would outlive the shim.
func (d *Daemon) killShims() {
	shims := map[string]bool{}
	forEachProcess := func(file string, f func(pid int, content string)) {
		paths, _ := filepath.Glob("/proc/[0-9]*/" + file)
		for _, path := range paths {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			content, readErr := os.ReadFile(path)
			if err == nil && readErr == nil {
				f(pid, string(content))
			}
		}
	}
	forEachProcess("cmdline", func(pid int, content string) {
		if strings.Contains(content, "-address\x00"+d.Address+"\x00") {
			shims[strconv.Itoa(pid)] = true
		}
	})
	if len(shims) == 0 {
		return
	}
	forEachProcess("stat", func(pid int, content string) {
		_, rest, _ := strings.Cut(content, ") ")
		if fields := strings.Fields(rest); len(fields) > 1 && shims[fields[1]] {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	})
	for shim := range shims {
		if pid, err := strconv.Atoi(shim); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

func (d *Daemon) removeContainers() {
	ctx, stop := context.WithTimeout(context.Background(), startTimeout)
	defer stop()
	conn, err := client.New(d.Address, client.WithTimeout(startTimeout))
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	namespaceList, err := conn.NamespaceService().List(ctx)
	if err != nil {
		return
	}
	for _, ns := range namespaceList {
		ctx := withNamespace(ctx, ns)
		list, err := conn.Containers(ctx)
		if err != nil {
			continue
		}
		for _, c := range list {
			if t, err := c.Task(ctx, nil); err == nil {
				_, _ = t.Delete(ctx, client.WithProcessKill)
			}
			_ = c.Delete(ctx, client.WithSnapshotCleanup)
		}
	}
}
