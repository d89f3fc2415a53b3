package schema

import (
	"cmp"
	"os"
)

const (
	// ContainerdDefault is the socket of Debian's containerd.
	ContainerdDefault = "/run/containerd/containerd.sock"
	// ContainerdVariable is the environment variable that overrides ContainerdDefault.
	ContainerdVariable = "CONTAINERD_ADDRESS"
	// UserLoginsVariable, if set, makes the driver containerd pull with what `docker login` and `podman login` have stored for its user.
	UserLoginsVariable = "SHEAF_CONTAINERD_USER_LOGINS"
)

// ContainerdSocket returns the socket that the driver containerd uses with this process's environment.
func ContainerdSocket() string { return cmp.Or(os.Getenv(ContainerdVariable), ContainerdDefault) }
