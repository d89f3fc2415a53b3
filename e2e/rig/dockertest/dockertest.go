// Package dockertest runs a Docker daemon of their own for tests and benchmarks. It needs root.
package dockertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// Daemon is a dockerd with its own socket, containerd and images. It has no bridge, and changes no firewall.
type Daemon struct {
	// Host is the value of DOCKER_HOST.
	Host string
	// Client is the path of the command docker, which every user can run.
	Client string
	// Plugins is the directory that belongs at ~/.docker/cli-plugins, or "".
	Plugins string

	process *harness.Process
}

// FindPrograms returns the directory of dockerd and the path of docker: the machine's, or else those that e2e/install-packages unpacks.
func FindPrograms() (dir, client string, _ error) {
	daemon, daemonErr := exec.LookPath("dockerd")
	client, clientErr := exec.LookPath("docker")
	if daemonErr == nil && clientErr == nil {
		return filepath.Dir(daemon), client, nil
	}
	daemon, err := harness.FindTool("docker/dockerd")
	return filepath.Dir(daemon), filepath.Join(filepath.Dir(daemon), "docker"), err
}

// Start starts a daemon with its files in an empty directory. The members of a group may use it. The caller must stop it.
func Start(ctx context.Context, dir string, group int) (*Daemon, error) {
	programs, client, err := FindPrograms()
	if err != nil {
		return nil, err
	}
	settings := fmt.Appendf(nil, `{"deprecated-key-path": %q}`, filepath.Join(dir, "key.json"))
	if exec.CommandContext(ctx, "grep", "-q", "deprecated-key-path", filepath.Join(programs, "dockerd")).Run() != nil {
		settings = []byte("{}") // only versions before 23 write a key, by default to /etc
	}
	return start(ctx, dir, group, programs, client, settings)
}

// FindNewPrograms returns the directory of a Docker that has containerd's image store. e2e/install-packages unpacks it.
func FindNewPrograms() (string, error) {
	daemon, err := harness.FindTool("new-docker/dockerd")
	return filepath.Dir(daemon), err
}

// StartWithContainerdStore is [Start] with the image store of new installations, and with buildx.
func StartWithContainerdStore(ctx context.Context, dir string, group int) (*Daemon, error) {
	programs, err := FindNewPrograms()
	if err != nil {
		return nil, err
	}
	plugins := filepath.Join(dir, "plugins")
	buildx := exec.CommandContext(ctx, "install", "-D", "-t", plugins, filepath.Join(programs, "docker-buildx"))
	if err := buildx.Run(); err != nil {
		return nil, fmt.Errorf("install buildx: %w", err)
	}
	d, err := start(ctx, dir, group, programs, filepath.Join(programs, "docker"), []byte(`{"features": {"containerd-snapshotter": true}}`))
	if err == nil {
		d.Plugins = plugins
	}
	return d, err
}

func start(ctx context.Context, dir string, group int, programs, client string, settings []byte) (_ *Daemon, err error) {
	d := &Daemon{Host: "unix://" + filepath.Join(dir, "docker.sock"), Client: filepath.Join(dir, "docker")}
	config := filepath.Join(dir, "daemon.json")
	if err := errors.Join(os.WriteFile(config, settings, 0o600), exec.CommandContext(ctx, "install", client, d.Client).Run()); err != nil {
		return nil, err
	}
	// With a /run of its own, it does not find the machine's containerd. Its mounts end with it.
	const private = `mount -t tmpfs tmpfs /run; exec dockerd "$@"`
	cmd := exec.Command("unshare", "-m", "sh", "-ec", private, "sh",
		"--config-file", config, "--host", d.Host, "--group", strconv.Itoa(group), "--data-root", filepath.Join(dir, "data"),
		"--bridge", "none", "--iptables=false", "--ip-forward=false", "--cgroup-parent", "/", "--exec-opt", "native.cgroupdriver=cgroupfs")
	cmd.Env = []string{"PATH=" + programs + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	if d.process, err = harness.StartProcess(cmd, filepath.Join(dir, "log")); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, harness.Timeout)
	defer cancel()
	err = harness.Poll(ctx, 200*time.Millisecond, func() (bool, error) {
		if !d.process.Running() {
			return false, errors.New("it has exited")
		}
		return exec.CommandContext(ctx, d.Client, "--host", d.Host, "version").Run() == nil, nil
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start dockerd: %w\n%s", err, d.process.Tail()), d.Stop())
	}
	return d, nil
}

// Stop stops the daemon and its containers.
func (d *Daemon) Stop() error { return d.process.Stop() }
