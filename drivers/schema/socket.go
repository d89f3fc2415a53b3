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
	// UserLoginsVariable is set to make the driver containerd pull with its user's `docker login` or `podman login`.
	UserLoginsVariable = "SHEAF_CONTAINERD_USER_LOGINS"
	// ModuleCacheVariable names a directory in which the driver wasm keeps compiled code for later commands.
	ModuleCacheVariable = "SHEAF_WASM_CACHE"
)

// ContainerdSocket returns the socket that the driver containerd uses with this process's environment.
func ContainerdSocket() string { return cmp.Or(os.Getenv(ContainerdVariable), ContainerdDefault) }
