package containerd

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/durable"
)

// binary returns a path of the agent's program that containerd can mount. The program of an agent in a pod may exist only
// in the pod. Then containerd gets a copy in dir, which belongs to the driver and which it sees, like everything else that
// containers need.
func (d *daemon) binary(dir string) (string, error) {
	executable, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find the agent's program: %w", err)
	}
	sees, err := d.seesFile(executable)
	if err != nil {
		return "", fmt.Errorf("check whether containerd sees the agent's binary: %w", err)
	}
	if sees {
		return executable, nil
	}
	d.copyMu.Lock()
	defer d.copyMu.Unlock()
	path := filepath.Join(dir, "agent")
	if _, err := os.Stat(path); err == nil {
		return path, nil // Recover removes the copy of an earlier process
	}
	if err := copyProgram(path); err != nil {
		return "", fmt.Errorf("copy the agent's program for containerd: %w", err)
	}
	return path, nil
}

// seesFile reports whether the daemon finds the same file at a path. A daemon whose process is hidden from this one is in
// another container, or this process is.
func (d *daemon) seesFile(path string) (bool, error) {
	ownView, err := os.Stat(path)
	if err != nil {
		return false, err
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: d.address})
	if err != nil {
		return false, err
	}
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		return false, err
	}
	var peer *unix.Ucred
	var sockErr error
	if err := raw.Control(func(fd uintptr) {
		peer, sockErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil || sockErr != nil {
		return false, errors.Join(err, sockErr)
	}
	daemonView, err := os.Stat(fmt.Sprintf("/proc/%d/root%s", peer.Pid, path))
	return err == nil && os.SameFile(ownView, daemonView), nil
}

func copyProgram(to string) error {
	from, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer from.Close()
	return durable.ReplaceWith(to, from, durable.Options{Mode: 0o755})
}
