// Package containerexec is the driver exec with a container runtime in front of each program, so limits, signals, logs and leftover
// processes are those of exec. It needs no root. Jobs call it "apptainer", which is its runtime on a cluster.
//
// An image is unpacked into a directory once for each digest (cache.go): unlike a SIF file, that runs without FUSE and without setuid. The
// first program in a container is this binary (init.go), which executes the task's program with exactly its arguments and variables.
//
// A local run without Apptainer uses rootless runc or crun in its place (oci.go), or else Docker or Podman (engine.go).
// With each of them, a container may run one task after another (pool.go).
package containerexec

import (
	"cmp"
	"context"
	"fmt"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/log"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/drivers/internal/imageconfig"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/engine"
	"github.com/sheaf-run/agent/sheaf"
)

// Name is the driver's name in jobs, and that of the program in PATH.
const Name = "apptainer"

// config is a task's config block.
type config struct {
	imageconfig.Task
	WorkDir   string   `json:"work_dir"`
	HostPaths []string `json:"host_paths"`
}

func parseConfig(data []byte) (*config, error) {
	c := &config{}
	if err := drivers.DecodeConfig(Name, data, c); err != nil {
		return nil, err
	}
	if c.Image == "" {
		return nil, sheaf.Invalid.New("no image is set").WithField("config.image").WithHint(`set image = "…"`)
	}
	for _, p := range c.HostPaths {
		if !filepath.IsAbs(p) || filepath.Clean(p) == "/" {
			return nil, sheaf.Invalid.Errorf("host path %q is not below the root", p).WithField("config.host_paths").
				WithHint(`write it as in "/data/reference"`)
		}
	}
	return c, nil
}

// Driver starts containers with Apptainer, runc, crun, Docker or Podman.
type Driver struct {
	*exec.Driver
	// Name is that under which it is offered.
	Name string
	// CacheDir has the unpacked images; "" is a directory in the state directory. Several processes may share it.
	CacheDir string
	// Engine, if set before AllowOCIRuntime, has the images and starts the containers.
	Engine *engine.Engine

	lastStart atomic.Pointer[time.Time] // of a container of the engine

	pool       pool
	fetcher    *containerd.Fetcher
	ociRuntime string // the path of runc or crun, if that replaces Apptainer

	mu       sync.Mutex
	program  string            // set by Prepare
	prepared map[string]*image // by handle, which is the digest
}

// New returns a driver. It starts nothing.
func New() *Driver {
	_ = log.SetLevel("fatal") // containerd's libraries would print errors that they also return, in a local run on the user's terminal
	d := &Driver{Driver: exec.New(), Name: Name, fetcher: containerd.NewFetcher(), prepared: map[string]*image{}}
	d.Runtime = runtime{d}
	return d
}

// AllowOCIRuntime prepares a driver that has not been used yet for the commands of its user. It starts runc or crun if Apptainer is not
// installed, and pulls with the user's logins.
func (d *Driver) AllowOCIRuntime() {
	d.fetcher.UseUserLogins()
	if d.Engine != nil {
		d.WithoutCgroups, d.RuntimeHasDaemon = true, true
	} else if _, err := d.findProgram(); err != nil {
		d.ociRuntime = schema.FindOCIRuntime()
		d.WithoutCgroups = d.ociRuntime != "" // as root, runc would move the task out of the driver's
	}
}

func (d *Driver) findProgram() (string, error) {
	if d.Engine != nil {
		return d.Engine.Program, nil
	}
	if d.ociRuntime != "" {
		return d.ociRuntime, nil
	}
	program, err := osexec.LookPath(Name)
	if err != nil {
		return "", sheaf.Unavailable.New("apptainer is not in PATH").WithHint("install it, or load its module before the agent starts")
	}
	return program, nil
}

// Fingerprint reports Apptainer's version, and whether limits are enforced.
func (d *Driver) Fingerprint(ctx context.Context) (*driverpb.FingerprintResponse, error) {
	version, err := d.version(ctx)
	if err != nil {
		return &driverpb.FingerprintResponse{Name: d.Name, Reason: err.Error()}, nil //nolint:nilerr // it is the reason
	}
	base, err := d.Driver.Fingerprint(ctx)
	if err != nil {
		return nil, err
	}
	attrs := map[string]string{"version": strings.TrimPrefix(version, "apptainer version ")}
	for name, value := range base.GetAttributes() {
		attrs[strings.Replace(name, "exec", d.Name, 1)] = value
	}
	return &driverpb.FingerprintResponse{Name: d.Name, Healthy: true, Attributes: attrs}, nil
}

// Prepare gets the image, unpacks it, and returns its digest.
func (d *Driver) Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	conf, err := parseConfig(req.GetConfigJson())
	if err != nil {
		return nil, err
	}
	program, err := d.findProgram()
	if err != nil {
		return nil, err
	}
	img, warning, err := d.getImage(ctx, conf.Image, req)
	if err != nil {
		return nil, fmt.Errorf("image %s: %w", conf.Image, err)
	}
	if len(img.argv(conf)) == 0 {
		img.close()
		return nil, sheaf.Invalid.Errorf("the image %s has no entrypoint or command", conf.Image).WithField("config.image").
			WithHint("give entrypoint or args")
	}
	resp := &driverpb.PrepareResponse{Handle: img.digest, Digest: img.digest}
	if warning != "" {
		resp.Warning = fmt.Sprintf("image %s: %s", conf.Image, warning)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if known := d.prepared[img.digest]; known != nil {
		img.close()
		img = known
	}
	img.users++
	d.program, d.prepared[img.digest] = program, img
	return resp, nil
}

func (d *Driver) getImage(ctx context.Context, ref string, req *driverpb.PrepareRequest) (_ *image, warning string, _ error) {
	if d.Engine != nil {
		img, err := engineImage(ctx, d.Engine, ref, req.GetPinnedDigest())
		return img, "", err
	}
	dir, err := filepath.Abs(cmp.Or(d.CacheDir, filepath.Join(req.GetStateDir(), "images")))
	if err != nil {
		return nil, "", err
	}
	img, warning, err := cache{dir, d.fetcher}.get(ctx, ref, req)
	if err == nil {
		img.addWorkingDir()
	}
	return img, warning, err
}

// CachedDigest returns the digest that a reference had when CacheDir got it last, or "".
func (d *Driver) CachedDigest(_ context.Context, ref string) string {
	source, err := d.fetcher.Source(ref, &driverpb.PrepareRequest{})
	if err != nil || d.CacheDir == "" {
		return ""
	}
	id, _ := os.Readlink(cache{dir: d.CacheDir}.link(source)) // it goes with its image
	return id
}

// Release lets the cache remove an image that no run uses.
func (d *Driver) Release(_ context.Context, handle string) error {
	d.pool.release(handle)
	d.mu.Lock()
	defer d.mu.Unlock()
	if img := d.prepared[handle]; img != nil {
		img.users--
		if img.users == 0 {
			img.close()
			delete(d.prepared, handle)
		}
	}
	return nil
}

// argv returns the command line.
func (img *image) argv(conf *config) []string {
	return conf.Argv(img.config.Entrypoint, img.config.Cmd)
}

// selfPath returns the path of this binary.
var selfPath = sync.OnceValues(os.Executable)
