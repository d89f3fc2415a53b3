package containerd

import (
	"context"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/opencontainers/runtime-spec/specs-go"
)

// rootCapabilities are the capabilities that Docker gives root by default. Images expect them: tar sets the
// owners of files, and servers and package managers change their user.
var rootCapabilities = []string{
	"CAP_AUDIT_WRITE", "CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_KILL", "CAP_MKNOD",
	"CAP_NET_BIND_SERVICE", "CAP_NET_RAW", "CAP_SETFCAP", "CAP_SETGID", "CAP_SETPCAP", "CAP_SETUID", "CAP_SYS_CHROOT",
}

// capabilities returns the capabilities of a user's programs. Users other than root have none, and can gain
// none.
func capabilities(user specs.User) []string {
	if user.UID == 0 {
		return rootCapabilities
	}
	return nil
}

// withCapabilities gives a container the capabilities of its user.
func withCapabilities(ctx context.Context, conn oci.Client, c *containers.Container, spec *oci.Spec) error {
	return oci.WithCapabilities(capabilities(spec.Process.User))(ctx, conn, c, spec)
}
