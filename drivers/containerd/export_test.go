package containerd

import (
	"context"
	"io"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// ContainerID returns the name of an execution's container.
func (d *Driver) ContainerID(execution string) string { return d.containerID(execution) }

// Init sets the owner of d's containers.
func Init(d *Driver, stateDir string) error { return d.setStateDir(stateDir) }

// SetCgroupParent sets the parent of the cgroups of d's new containers.
func SetCgroupParent(d *Driver, parent string) { d.cgroupParent = parent }

// Limits returns the limits of a container on a kernel that has only cgroup v2, or only v1, and can limit swap or not.
func Limits(unified, swap bool, start *driverpb.Start) *specs.LinuxResources {
	return cgroupFeatures{unified: unified, swap: swap, weight: unified}.limits(specs.LinuxResources{}, start)
}

// SetImageTTL sets how long a driver keeps unused images.
func SetImageTTL(d *Driver, keep time.Duration) { d.imageTTL = keep }

// SetStallLimit sets how long a registry may be silent in a response.
func SetStallLimit(d *Driver, limit time.Duration) { d.registries.stallLimit = limit }

// SetIdleTTL sets how long a driver keeps containers for the next execution.
func SetIdleTTL(d *Driver, idle time.Duration) { d.idleTTL = idle }

// Owner returns the owner label of d's containers.
func Owner(d *Driver) string { return d.owner }

// Decompress reads an archive with any supported compression.
func Decompress(archive io.Reader) (io.ReadCloser, error) {
	return openTar(context.Background(), archive)
}

// SeccompArchitectures returns the machines whose system calls the programs of a prepared image may use.
func SeccompArchitectures(d *Driver, handle string) ([]specs.Arch, error) {
	t, err := d.template(handle)
	if err != nil {
		return nil, err
	}
	return t.spec.Linux.Seccomp.Architectures, nil
}

// WithHost returns the content of a hosts file, extended by an address for a name if necessary.
func WithHost(hosts []byte, name, address string) ([]byte, bool) {
	return withHost(hosts, name, address)
}

// ConcurrencyLimit returns how many containers are created or removed concurrently on a machine.
func ConcurrencyLimit(cpus int) int { return concurrencyLimit(cpus) }

// SetPullRetryBudget sets how long one Prepare waits for a registry.
func SetPullRetryBudget(d *Driver, wait time.Duration) { d.registries.retryBudget = wait }

// Entrypoint returns the entrypoint of a prepared image.
func Entrypoint(d *Driver, handle string) ([]string, error) {
	t, err := d.template(handle)
	if err != nil {
		return nil, err
	}
	return t.entrypoint, nil
}

// BeforeDial has d call f before it connects to an address that passed the guard. An error prevents the connection.
func BeforeDial(d *Driver, f func(address string) error) { d.registries.beforeDial = f }
