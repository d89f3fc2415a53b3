package containerd

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/contrib/seccomp"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/opencontainers/image-spec/identity"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// template is the common part of all containers of an image. Prepare reads it from the image once, so that
// creating a container needs no queries to containerd. It is immutable.
type template struct {
	image string // name of the image
	// snapshotter holds the image's files and those of its containers.
	snapshotter string
	layers      string // snapshot that is the parent of each container's own
	spec        specs.Spec
	entrypoint  []string
	cmd         []string
	missingDirs []string // those of tmpDirs that the image does not have
	home        home
}

// allowIOUring extends containerd's default seccomp profile: databases and runtimes that use io_uring would fail or be slow.
var allowIOUring = specs.LinuxSyscall{
	Names:  []string{"io_uring_enter", "io_uring_register", "io_uring_setup"},
	Action: specs.ActAllow,
}

// newTemplate reads an unpacked image. ctx holds a lease.
func newTemplate(ctx context.Context, conn *client.Client, img client.Image, snapshotter string) (*template, error) {
	image, err := imageConfig(ctx, img)
	if err != nil {
		return nil, err
	}
	conf := image.Config
	diffs, err := img.RootFS(ctx)
	if err != nil {
		return nil, fmt.Errorf("list its layers: %w", err)
	}
	t := &template{image: img.Name(), snapshotter: snapshotter, layers: identity.ChainID(diffs).String(), entrypoint: conf.Entrypoint,
		cmd: conf.Cmd}
	// The image's user may be a name: the image's files have its numbers.
	view := "sheaf-view-" + rand.Text()
	snapshots := conn.SnapshotService(snapshotter)
	files, err := snapshots.View(ctx, view, t.layers)
	if err != nil {
		return nil, fmt.Errorf("inspect its files: %w", err)
	}
	defer func() { _ = snapshots.Remove(context.WithoutCancel(ctx), view) }() // otherwise it is removed with the lease
	spec, err := oci.GenerateSpec(ctx, conn, &containers.Container{ID: "template", Snapshotter: snapshotter, SnapshotKey: view},
		oci.WithImageConfigArgs(img, nil),
		oci.WithRootFSReadonly(),
		withCapabilities,
		withCgroups,
		oci.WithNoNewPrivileges,
		seccomp.WithDefaultProfile(), // after the capabilities, on which it depends
	)
	if err != nil {
		return nil, invalid("its user cannot be found: "+err.Error(), "name one that the image's /etc/passwd has, or give numbers")
	}
	foreign := image.Architecture != runtime.GOARCH
	err = inspectFiles(ctx, files, func(root *os.Root) {
		foreign, t.missingDirs, t.home = foreign || hasLoader(root), missingTmpDirs(root), findHome(root, spec.Process)
	})
	if err != nil {
		return nil, err
	}
	restrictArchitectures(spec.Linux.Seccomp, foreign)
	spec.Linux.Seccomp.Syscalls = append(spec.Linux.Seccomp.Syscalls, allowIOUring)
	t.spec = *spec
	process := *spec.Process
	process.Rlimits = withFileLimit(process.Rlimits)
	if strings.Contains(conf.User, ":") { // a user with an explicit group is in no other groups
		process.User.AdditionalGids = []uint32{process.User.GID}
	}
	t.spec.Process = &process
	return t, nil
}

// inspectFiles mounts the files of an image while inspect runs.
func inspectFiles(ctx context.Context, files []mount.Mount, inspect func(*os.Root)) error {
	err := mount.WithTempMount(ctx, files, func(dir string) error {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return err
		}
		defer root.Close()
		inspect(root)
		return nil
	})
	if err != nil {
		return fmt.Errorf("inspect its files: %w", err)
	}
	return nil
}

// maxOpenFiles bounds the descriptors of a process in a container, as other container tools do. 1024 are too few
// for many programs. The memory for more descriptors counts as the container's.
const maxOpenFiles = 1 << 20

// withFileLimit lets a container open as many files as this process may, up to maxOpenFiles: a process cannot
// grant more than its own limit.
func withFileLimit(limits []specs.POSIXRlimit) []specs.POSIXRlimit {
	n := uint64(maxOpenFiles)
	var owned unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &owned) == nil {
		n = min(n, owned.Max)
	}
	remaining := slices.DeleteFunc(slices.Clone(limits), func(l specs.POSIXRlimit) bool { return l.Type == "RLIMIT_NOFILE" })
	return append(remaining, specs.POSIXRlimit{Type: "RLIMIT_NOFILE", Soft: n, Hard: n})
}

// checkRunnable rejects a config without a command.
func (t *template) checkRunnable(conf config) error {
	switch {
	case len(t.args(conf)) > 0:
		return nil
	case len(conf.Entrypoint) > 0:
		return invalid("the entrypoint is cleared, and there is no command", "give args")
	default:
		return invalid("the image "+conf.Image+" has no entrypoint or command", "give entrypoint or args")
	}
}

// args returns the command line.
func (t *template) args(conf config) []string { return conf.Argv(t.entrypoint, t.cmd) }

// env returns the image's environment, overridden by the task's, for a container with that host name.
func (t *template) env(hostname string, taskEnv []string) []string {
	image := t.spec.Process.Env
	if !slices.ContainsFunc(image, func(e string) bool { return strings.HasPrefix(e, "HOSTNAME=") }) {
		image = append([]string{"HOSTNAME=" + hostname}, image...)
	}
	overridden := make(map[string]bool, len(taskEnv))
	for _, e := range taskEnv {
		name, _, _ := strings.Cut(e, "=")
		overridden[name] = true
	}
	out := make([]string, 0, len(image)+len(taskEnv))
	for _, e := range image {
		if name, _, _ := strings.Cut(e, "="); !overridden[name] {
			out = append(out, e)
		}
	}
	return append(out, taskEnv...)
}
