package containerexec

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	osexec "os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/sheaf"
)

// With runc or crun, the user is root in a user namespace. Without root there is no cgroup to find the container's processes, so it has
// a PID namespace, which ends with init.

// ociCommand writes a bundle, and returns the command that has runc or crun run it.
func (c *container) ociCommand() (*exec.Command, error) {
	if len(c.Start.GetDevices().GetNames()) > 0 {
		return nil, fmt.Errorf("a container without root gets no GPUs or other devices from %s: install Apptainer", path.Base(c.program))
	}
	if err := c.createPrivateDir(); err != nil {
		return nil, err
	}
	if err := c.writeBundle(); err != nil {
		return nil, fmt.Errorf("write the container's bundle: %w", err)
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	runtime, id := []string{c.program, "--root", filepath.Join(c.privateDir, "state")}, "sheaf-"+rand.Text()
	if path.Base(c.program) == "crun" {
		runtime = append(runtime, "--cgroup-manager=disabled")
	}
	c.task.Supervise, c.task.AwaitBackground = true, c.Start.GetAwaitBackground()
	c.task.BackgroundTimeoutMs = c.Start.GetBackgroundTimeoutMs()
	preserved := strconv.Itoa(stdoutFD - controlFD + 1)
	command, err := c.newCommand(slices.Concat(runtime, []string{"run", "--preserve-fds", preserved, "--bundle", c.privateDir, id}))
	if err != nil {
		return nil, errors.Join(err, null.Close())
	}
	// runc would copy the standard streams through pipes of its own.
	command.Files = append(command.Files, c.Stdio[0], c.Stdio[1])
	command.Files[0], command.Files[1] = null.Fd(), null.Fd()
	finish := command.Finish
	command.Finish = func(x *driverpb.Exited) {
		if x.GetSignal() != "" { // the runtime was killed, and may have left a cgroup
			if wait, err := proctree.StartHelper(osexec.Command(c.program, append(runtime[1:], "delete", "--force", id)...)); err == nil {
				_ = wait() // it may have created nothing
			}
		}
		finish(x)
		_ = null.Close() // nothing was written
	}
	return command, nil
}

func (c *container) writeBundle() error {
	root := bundleRoot{image: c.img.root(), bundle: c.privateDir, writable: c.conf.WritableRoot}
	mounts, err := root.build(c.ociMounts(), c.task.Dir)
	if err != nil {
		return err
	}
	namespaces := []specs.LinuxNamespace{
		{Type: specs.UserNamespace}, {Type: specs.MountNamespace}, {Type: specs.IPCNamespace}, {Type: specs.PIDNamespace},
	}
	if c.Start.GetNetwork() != sheaf.NetworkHost {
		namespaces = append(namespaces, specs.LinuxNamespace{Type: specs.NetworkNamespace})
	}
	data, err := json.Marshal(specs.Spec{
		Version: "1.0.2", // Debian 12's runtimes know no later one
		Root:    &specs.Root{Path: "rootfs", Readonly: !c.conf.WritableRoot},
		Process: &specs.Process{Args: []string{initPath, "plugin", InitName}, Env: c.runtimeEnv(), Cwd: c.task.Dir, NoNewPrivileges: true},
		Mounts:  mounts,
		Linux: &specs.Linux{
			Namespaces:  namespaces,
			UIDMappings: []specs.LinuxIDMapping{{HostID: uint32(os.Geteuid()), Size: 1}},
			GIDMappings: []specs.LinuxIDMapping{{HostID: uint32(os.Getegid()), Size: 1}},
		},
	})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.privateDir, "config.json"), data, 0o600)
}

func (c *container) ociMounts() []specs.Mount {
	mounts := []specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc"},
		tmpfs("/dev", "755"),
		{Destination: "/dev/pts", Type: "devpts", Source: "devpts", Options: []string{"nosuid", "noexec", "newinstance", "ptmxmode=0666"}},
		tmpfs("/dev/shm", "1777"),
		{Destination: "/dev/mqueue", Type: "mqueue", Source: "mqueue", Options: []string{"nosuid", "noexec", "nodev"}},
		ociBind("/sys", "/sys", true),
	}
	if !c.conf.WritableRoot {
		mounts = append(mounts, tmpfs("/run", "755"))
	}
	for _, name := range []string{"/etc/hosts", "/etc/resolv.conf"} {
		if _, err := os.Stat(name); err == nil {
			mounts = append(mounts, ociBind(name, name, true))
		}
	}
	for _, m := range c.mounts {
		mounts = append(mounts, ociBind(m.GetSource(), m.GetTarget(), m.GetReadOnly()))
	}
	return mounts
}

func tmpfs(target, mode string) specs.Mount {
	return specs.Mount{Destination: target, Type: "tmpfs", Source: "tmpfs", Options: []string{"nosuid", "mode=" + mode}}
}

// ociBind returns a bind mount. In a user namespace it must be recursive, and must keep the restrictions of its source.
func ociBind(source, target string, readOnly bool) specs.Mount {
	options := []string{"rbind"}
	if readOnly {
		options = append(options, "ro", "nosuid", "nodev")
		var fs unix.Statfs_t
		if unix.Statfs(source, &fs) == nil && fs.Flags&unix.ST_NOEXEC != 0 {
			options = append(options, "noexec")
		}
	}
	return specs.Mount{Destination: target, Type: "bind", Source: source, Options: options}
}
