// Package apptainer runs executions in containers without root and without a daemon. It is the driver exec with Apptainer in front of each
// program, so limits, signals, logs and leftover processes are those of exec.
//
// An image is unpacked into a directory once for each digest (cache.go): unlike a SIF file, that runs without FUSE and without setuid. The
// first program in a container is this binary (init.go), which executes the task's program with exactly its arguments and variables.
package apptainer

import (
	"cmp"
	"context"
	"fmt"
	"os"
	osexec "os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/log"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/sheaf"
)

// Name is the driver's name in jobs, and that of the program in PATH.
const Name = "apptainer"

// config is a task's config block.
type config struct {
	Image      string   `json:"image"`
	Entrypoint []string `json:"entrypoint"`
	Args       []string `json:"args"`
	WorkDir    string   `json:"work_dir"`
	HostPaths  []string `json:"host_paths"`
	// RegistrySecret is read by the client, which sends its value with Prepare.
	RegistrySecret string `json:"registry_secret"`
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

// Driver is the apptainer driver.
type Driver struct {
	*exec.Driver
	// CacheDir has the unpacked images; "" is a directory in the state directory. Several processes may share it.
	CacheDir string

	fetcher *containerd.Fetcher

	mu       sync.Mutex
	program  string            // set by Prepare
	prepared map[string]*image // by handle, which is the digest
}

// New returns a driver. It starts nothing.
func New() *Driver {
	_ = log.SetLevel("fatal") // containerd's libraries would print errors that they also return, in a local run on the user's terminal
	d := &Driver{Driver: exec.New(), fetcher: containerd.NewFetcher(), prepared: map[string]*image{}}
	d.Runtime = runtime{d}
	return d
}

func findProgram() (string, error) {
	program, err := osexec.LookPath(Name)
	if err != nil {
		return "", sheaf.Unavailable.New("apptainer is not in PATH").WithHint("install it, or load its module before the agent starts")
	}
	return program, nil
}

// Fingerprint reports Apptainer's version, and whether limits are enforced.
func (d *Driver) Fingerprint(ctx context.Context) (*driverpb.FingerprintResponse, error) {
	program, err := findProgram()
	var version strings.Builder
	if err == nil {
		cmd := osexec.CommandContext(ctx, program, "--version")
		cmd.Stdout = &version
		var wait func() error
		if wait, err = proctree.StartHelper(cmd); err == nil {
			err = wait()
		}
	}
	if err != nil {
		return &driverpb.FingerprintResponse{Name: Name, Reason: err.Error()}, nil //nolint:nilerr // it is the reason
	}
	base, err := d.Driver.Fingerprint(ctx)
	if err != nil {
		return nil, err
	}
	attrs := map[string]string{"version": strings.TrimPrefix(strings.TrimSpace(version.String()), "apptainer version ")}
	for name, value := range base.GetAttributes() {
		attrs[strings.Replace(name, "exec", Name, 1)] = value
	}
	return &driverpb.FingerprintResponse{Name: Name, Healthy: true, Attributes: attrs}, nil
}

// Prepare gets the image, unpacks it, and returns its digest.
func (d *Driver) Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	conf, err := parseConfig(req.GetConfigJson())
	if err != nil {
		return nil, err
	}
	program, err := findProgram()
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(cmp.Or(d.CacheDir, filepath.Join(req.GetStateDir(), "images")))
	if err != nil {
		return nil, err
	}
	img, warning, err := cache{dir, d.fetcher}.get(ctx, conf.Image, req)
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

// Release lets the cache remove an image that no run uses.
func (d *Driver) Release(_ context.Context, handle string) error {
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

// argv returns the command line. As with other tools, an entrypoint in the job replaces the image's command, too.
func (img *image) argv(conf *config) []string {
	switch {
	case len(conf.Entrypoint) > 0:
		return slices.Concat(conf.Entrypoint, conf.Args)
	case len(conf.Args) > 0:
		return slices.Concat(img.config.Entrypoint, conf.Args)
	}
	return slices.Concat(img.config.Entrypoint, img.config.Cmd)
}

// selfPath returns the path of this binary.
var selfPath = sync.OnceValues(os.Executable)
