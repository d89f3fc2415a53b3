package schema

import (
	"context"
	"net"
	"os/exec"
	"path/filepath"
	"time"
)

// containerdDialTimeout limits the wait for a daemon whose backlog is full.
const containerdDialTimeout = time.Second

// CanUseContainerd reports whether this process may connect to containerd. Docker's socket exists for all users, but admits only root.
func CanUseContainerd(ctx context.Context) bool {
	conn, err := (&net.Dialer{Timeout: containerdDialTimeout}).DialContext(ctx, "unix", ContainerdSocket())
	if err != nil {
		return false
	}
	_ = conn.Close() // nothing was sent
	return true
}

// FindOCIRuntime returns the path of runc or crun, which Docker and Podman install, or "". Debian's runc is not in a user's PATH.
func FindOCIRuntime() string {
	for _, dir := range []string{"", "/usr/local/sbin", "/usr/sbin"} {
		for _, name := range []string{"runc", "crun"} {
			if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
				return path
			}
		}
	}
	return ""
}
