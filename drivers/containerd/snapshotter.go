package containerd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/mount"

	"github.com/sheaf-run/agent/sheaf"
)

// SnapshotterVariable is the environment variable that names the snapshotter, as for other clients of containerd.
const SnapshotterVariable = "CONTAINERD_SNAPSHOTTER"

// snapshotters are tried in this order if none is configured. The last one works on every file system, but copies an
// image for each container.
var snapshotters = []string{"overlayfs", "btrfs", "zfs", "devmapper", "native"}

// snapshotter returns the name of the snapshotter for new containers. It chooses one at the first call.
func (d *Driver) snapshotter(ctx context.Context, conn *client.Client) (string, error) {
	d.mu.Lock()
	selected := d.activeSnapshotter
	d.mu.Unlock()
	if selected != "" {
		return selected, nil
	}
	return d.selectSnapshotter(ctx, conn)
}

// selectSnapshotter finds a snapshotter that works: the configured one, or else the first of snapshotters.
func (d *Driver) selectSnapshotter(ctx context.Context, conn *client.Client) (string, error) {
	selected, err := findSnapshotter(ctx, conn, d.configuredSnapshotter)
	if err != nil {
		return "", err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.activeSnapshotter = selected
	return selected, nil
}

func findSnapshotter(ctx context.Context, conn *client.Client, configured string) (string, error) {
	resp, err := conn.IntrospectionService().Plugins(ctx, "type==io.containerd.snapshotter.v1")
	if err != nil {
		return "", fmt.Errorf("list containerd's snapshotters: %w", err)
	}
	broken := map[string]error{} // by name; nil if containerd has loaded it
	var names []string
	for _, p := range resp.GetPlugins() {
		broken[p.GetID()] = nil
		if e := p.GetInitErr(); e != nil {
			broken[p.GetID()] = errors.New(e.GetMessage())
			continue
		}
		names = append(names, p.GetID())
	}
	candidates := snapshotters
	if configured != "" {
		candidates = []string{configured}
	}
	var reasons []string
	for _, name := range candidates {
		err, known := broken[name]
		switch {
		case !known && configured == "":
			continue
		case !known:
			err = errors.New("containerd has none of this name")
		case err == nil:
			if err = probeSnapshotter(ctx, conn, name); err == nil {
				return name, nil
			}
		}
		reasons = append(reasons, fmt.Sprintf("%q: %v", name, err))
	}
	slices.Sort(names)
	return "", sheaf.Unavailable.Errorf("no snapshotter works: %s; containerd has loaded %s", strings.Join(reasons, "; "),
		strings.Join(names, ", ")).WithHint("set client.containerd.snapshotter to one that works here, or leave it out")
}

// probeSnapshotter mounts an empty container's root on an empty image. containerd may load a snapshotter that its file system does
// not support: overlayfs on another overlayfs, as in containers.
func probeSnapshotter(ctx context.Context, conn *client.Client, name string) (err error) {
	ctx, done, err := conn.WithLease(ctx, leases.WithRandomID())
	if err != nil {
		return fmt.Errorf("hold a lease of containerd: %w", err)
	}
	defer func() { _ = done(context.WithoutCancel(ctx)) }()
	service, image := conn.SnapshotService(name), "sheaf-try-"+rand.Text()
	files, root := image+"-files", image+"-root"
	defer func() { // what cannot be removed is removed with the lease
		for _, key := range []string{root, files, image} {
			_ = service.Remove(context.WithoutCancel(ctx), key)
		}
	}()
	if _, err := service.Prepare(ctx, files, ""); err != nil {
		return err
	}
	if err := service.Commit(ctx, image, files); err != nil {
		return err
	}
	mounts, err := service.Prepare(ctx, root, image)
	if err != nil {
		return err
	}
	err = mount.WithTempMount(ctx, mounts, func(string) error { return nil })
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the agent does not see containerd's root directory, which a pod must mount at the same path: %w", err)
	}
	return err
}
