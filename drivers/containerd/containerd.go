// Package containerd runs executions in containers, with containerd and runc. An image comes from a registry
// or from an OCI or docker archive, and is resolved to a digest when a run is prepared. In a container root
// has the capabilities that Docker gives it, and other users have none. A container has no network unless the
// job asks for one, a read-only root with a writable /tmp unless it asks for a writable root, and limits of cpu, memory and pids.
//
// Executions that may share a container (pool.go) run in pooled containers, one after another. PID 1 of a
// pooled container is a supervisor (package drivers/supervisor). A thread in the container's mount namespace
// puts each execution's files in place from outside (worker.go, scratch.go). After each execution a pooled container must be as the first
// one found it, or it is not used again. It exits with this process, and so do the executions in it.
//
// Other containers outlive this process and the daemon. Each has a label with its owner, one for each state
// directory. Recover re-attaches to the containers that the client knows and removes the owner's others. Output
// flows through named pipes that the container's shim holds open: a program that prints more than they hold
// waits until the driver reads again. If a container exits without a reader, the content of its pipes is lost,
// but not its exit code.
package containerd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/internal/imageconfig"
	"github.com/sheaf-run/agent/drivers/internal/kernel"
	"github.com/sheaf-run/agent/drivers/schema"
)

// Name is the driver's name in jobs.
const Name = "containerd"

const (
	// namespace separates this driver's images and containers from others.
	namespace = "sheaf"
	// slotsPerCPU is how many containers are created or removed concurrently for each CPU. Measured on two: four
	// containers leave them idle at times when other programs run, and eight are slower when none do.
	slotsPerCPU = 3
	// fingerprintTimeout bounds the requests of a fingerprint. It is long, because a daemon that is slow on a
	// busy machine can still run containers.
	fingerprintTimeout = 20 * time.Second

	labelExecution = "run.sheaf/execution"
	labelOwner     = "run.sheaf/owner"
)

// config is a task's config block.
type config = imageconfig.Task

// Driver runs executions in containers.
type Driver struct {
	daemon daemon
	slots  chan struct{} // a token for each container being created or removed

	registries registries

	configuredSnapshotter string // the snapshotter; "" to choose one

	imageTTL time.Duration // how long unused images are kept
	idleTTL  time.Duration // how long a container is kept for the next execution

	sweepMu   sync.Mutex   // locked while the first Prepare removes the containers that Recover could not
	prepareMu sync.RWMutex // read-locked while an image is being prepared

	mu                sync.Mutex
	owner             string // label of this driver's containers; set by Recover
	pipeDir           string // directory of the output pipes; set by Recover
	cgroupParent      string // parent of new containers' cgroups; set by Recover
	activeSnapshotter string // the snapshotter that works
	sweepPending      bool   // Recover found no daemon: leftover containers are removed later
	recovered         []*execution
	prepared          map[string]*preparedImage // by handle, which is the image's digest
	lastImageGC       time.Time                 // last search for unused images
}

var _ drivers.Driver = (*Driver)(nil)

// New returns a driver. It connects at the first call that needs the daemon.
func New() *Driver {
	return &Driver{
		daemon: daemon{address: schema.ContainerdSocket()}, configuredSnapshotter: os.Getenv(SnapshotterVariable),
		registries: registries{hostsDir: os.Getenv(HostsVariable), dockerConfig: os.Getenv(DockerConfigVariable),
			userLogins: os.Getenv(schema.UserLoginsVariable) != "", retryBudget: pullRetryBudget},
		slots: make(chan struct{}, concurrencyLimit(runtime.NumCPU())), imageTTL: imageTTL(), idleTTL: defaultIdleTTL,
		prepared: map[string]*preparedImage{},
	}
}

// Fingerprint queries containerd for its version, and searches for a snapshotter that works. It reports a missing daemon immediately.
func (d *Driver) Fingerprint(ctx context.Context) (*driverpb.FingerprintResponse, error) {
	out := &driverpb.FingerprintResponse{Name: Name}
	if !kernel.HasOpenat2() {
		out.Reason = "containerd's containers need Linux 5.6, and this kernel has no openat2"
		return out, nil
	}
	out.Attributes = map[string]string{}
	if _, err := cgroupTree(); err == nil { // also while the daemon is down: a restarted client decides the limits of its runs only once
		out.Attributes["driver.containerd.samples"] = "true"
	}
	ctx, stop := context.WithTimeout(ctx, fingerprintTimeout)
	defer stop()
	conn, ctx, err := d.daemon.connect(ctx)
	if err != nil {
		out.Reason = err.Error()
		return out, nil
	}
	v, err := conn.Version(ctx)
	if err != nil {
		out.Reason = fmt.Sprintf("containerd at %s is not responding: %v", d.daemon.address, err)
		return out, nil
	}
	snapshotter, err := d.selectSnapshotter(ctx, conn)
	if err != nil {
		out.Reason = err.Error()
		return out, nil
	}
	out.Healthy = true
	maps.Copy(out.Attributes, map[string]string{"version": v.Version, "driver.containerd.snapshotter": snapshotter,
		"driver.containerd.workers": "true"})
	return out, nil
}

// concurrencyLimit is how many containers are created or removed concurrently.
func concurrencyLimit(cpus int) int { return slotsPerCPU * cpus }

// setStateDir sets the owner of the driver's containers, the directory of their pipes and the parent of their cgroups.
func (d *Driver) setStateDir(stateDir string) error {
	pipes, err := filepath.Abs(filepath.Join(stateDir, "containerd"))
	if err == nil {
		err = os.MkdirAll(pipes, 0o700)
	}
	if err != nil {
		return fmt.Errorf("create the directory of output pipes: %w", err)
	}
	parent, err := parentGroup()
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(pipes))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.owner, d.pipeDir, d.cgroupParent = hex.EncodeToString(sum[:8]), pipes, parent
	return nil
}

// ownerAndPipeDir returns the values that Recover has set.
func (d *Driver) ownerAndPipeDir() (owner, dir string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.owner, d.pipeDir
}

// cgroupPath returns the cgroup of a new container.
func (d *Driver) cgroupPath(container string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return path.Join(d.cgroupParent, container)
}

// containerID names an execution's container. Execution IDs may be longer than containerd allows, and two
// agents may share a daemon.
func (d *Driver) containerID(execution string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	sum := sha256.Sum256([]byte(d.owner + "\x00" + execution))
	return "sheaf-" + hex.EncodeToString(sum[:16])
}

// acquireSlot waits for a free slot to create or remove a container. It returns false if ctx is done first.
func (d *Driver) acquireSlot(ctx context.Context) bool {
	select {
	case d.slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (d *Driver) releaseSlot() { <-d.slots }
