package containerd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

// A writable root is an overlay on a view of the image. Its upper directory is in the execution's scratch directory, where the client
// counts it as disk. So the container must be gone before the client learns of its end, and can serve no other execution.

// tmpDirs are the directories that programs expect to write to, with their modes.
var tmpDirs = map[string]fs.FileMode{"tmp": 0o777 | fs.ModeSticky, "run": 0o755}

func missingTmpDirs(root *os.Root) (missing []string) {
	for name := range tmpDirs {
		if _, err := root.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, name)
		}
	}
	return missing
}

// allowWrites makes the root of a spec writable, and mounts nothing over the image's /tmp and /run.
func allowWrites(spec *specs.Spec) {
	spec.Root = &specs.Root{Path: spec.Root.Path}
	spec.Mounts = slices.DeleteFunc(slices.Clone(spec.Mounts), func(m specs.Mount) bool { return m.Destination == "/run" })
}

// overlay creates the directories of a writable root in scratch, and returns how to mount it on view.
func (t *template) overlay(view []mount.Mount, scratch string) ([]mount.Mount, error) {
	if scratch == "" {
		return nil, errors.New("the execution has no scratch directory")
	}
	var options []string
	switch {
	case len(view) == 1 && view[0].Type == "overlay":
		options = slices.Clone(view[0].Options)
	case len(view) == 1 && view[0].Type == "bind": // a single layer, or the snapshotter native
		options = []string{"index=off", "lowerdir=" + view[0].Source}
	default:
		return nil, fmt.Errorf("snapshotter %q has no directory to overlay", t.snapshotter)
	}
	if strings.Contains(scratch, ",") {
		return nil, fmt.Errorf("the path %s has a comma", scratch)
	}
	upper, work := filepath.Join(scratch, "upper"), filepath.Join(scratch, "work")
	// A worker that is started again must not find the root of its predecessor.
	err := errors.Join(os.Chmod(scratch, 0o700), rmtree.Tree(upper), rmtree.Tree(work), mkdirExact(upper, 0o755), os.Mkdir(work, 0o700))
	for _, name := range t.missingDirs {
		err = errors.Join(err, mkdirExact(filepath.Join(upper, name), tmpDirs[name]))
	}
	return []mount.Mount{{Type: "overlay", Source: "overlay", Options: append(options, "upperdir="+upper, "workdir="+work)}}, err
}

// mkdirExact creates a directory whose mode does not depend on the umask.
func mkdirExact(path string, mode fs.FileMode) error {
	if err := os.Mkdir(path, 0o700); err != nil {
		return err
	}
	return os.Chmod(path, mode)
}

// probeOverlay returns an error if this node cannot give the image a writable root. stateDir is on the disk of the scratch directories.
// ctx holds a lease.
func (t *template) probeOverlay(ctx context.Context, conn *client.Client, stateDir string) error {
	scratch, err := os.MkdirTemp(stateDir, "overlay-")
	if err != nil {
		return err
	}
	defer func() { _ = rmtree.Tree(scratch) }() // it has only empty directories
	snapshots, key := conn.SnapshotService(t.snapshotter), "sheaf-view-"+rand.Text()
	root, err := snapshots.View(ctx, key, t.layers)
	if err != nil {
		return err
	}
	defer func() { _ = snapshots.Remove(context.WithoutCancel(ctx), key) }() // otherwise it is removed with the lease
	if root, err = t.overlay(root, scratch); err == nil {
		err = mount.WithTempMount(ctx, root, func(dir string) error { return os.Chmod(dir, 0o755) }) // overlayfs may fall back to read-only
	}
	if err != nil {
		return sheaf.Unsupported.New("this node cannot mount a writable root").WithCause(err).WithField("config.writable_root").
			WithHint("it needs the snapshotter overlayfs or native, and a data_dir on a local disk, not on NFS or another overlay")
	}
	return nil
}
