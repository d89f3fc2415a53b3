package containerd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"strings"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// Prepare gets the image, unpacks it, and returns its digest.
func (d *Driver) Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	var conf config
	if err := drivers.DecodeConfig(Name, req.GetConfigJson(), &conf); err != nil {
		return nil, err
	}
	if conf.Image == "" {
		return nil, invalid("no image is set", `give image = "…"`)
	}
	conn, ctx, err := d.daemon.connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := d.sweepOnce(ctx, conn); err != nil {
		return nil, err
	}
	resp, err := d.prepare(ctx, conn, conf, req)
	if err != nil {
		return nil, err
	}
	if err := d.collectImages(ctx, conn); err != nil { // the next Prepare retries
		slog.Warn("unused images not removed", "error", err)
	}
	return resp, nil
}

func (d *Driver) prepare(ctx context.Context, conn *client.Client, conf config,
	req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	d.prepareMu.RLock()
	defer d.prepareMu.RUnlock()
	// Without a lease, the pulled layers could be collected before they are unpacked.
	ctx, done, err := conn.WithLease(ctx, leases.WithRandomID())
	if err != nil {
		return nil, fmt.Errorf("hold a lease of containerd: %w", err)
	}
	defer func() { _ = done(context.WithoutCancel(ctx)) }()
	snapshotter, err := d.snapshotter(ctx, conn)
	if err != nil {
		return nil, err
	}
	found, err := d.resolveImage(ctx, conn, snapshotter, conf.Image, req)
	if err != nil {
		return nil, fmt.Errorf("image %s: %w", conf.Image, err)
	}
	img := found.image
	if err := touchImage(ctx, conn, img.Name()); err != nil {
		return nil, err
	}
	if want := req.GetPinnedDigest(); want != "" && found.digest != want {
		return nil, invalid(fmt.Sprintf("image %s is %s now, and the run began with %s", conf.Image, found.digest, want),
			"submit the job again")
	}
	if err := validateImage(ctx, img); err != nil {
		return nil, fmt.Errorf("image %s: %w", conf.Image, err)
	}
	if unpacked, err := img.IsUnpacked(ctx, snapshotter); err != nil {
		return nil, fmt.Errorf("image %s: %w", conf.Image, err)
	} else if !unpacked {
		if err := img.Unpack(ctx, snapshotter); err != nil {
			return nil, fmt.Errorf("unpack image %s: %w", conf.Image, err)
		}
	}
	t, err := newTemplate(ctx, conn, img, snapshotter)
	if err != nil {
		return nil, fmt.Errorf("image %s: %w", conf.Image, err)
	}
	if err := t.checkRunnable(conf); err != nil {
		return nil, err
	}
	if conf.WritableRoot {
		if err := t.probeOverlay(ctx, conn, req.GetStateDir()); err != nil {
			return nil, err
		}
	}
	d.addPrepared(found.digest, t)
	resp := &driverpb.PrepareResponse{Handle: found.digest, Digest: found.digest}
	if found.warning != "" {
		resp.Warning = fmt.Sprintf("image %s: %s", conf.Image, found.warning)
	}
	return resp, nil
}

func invalid(msg, hint string) error {
	return sheaf.Invalid.New(msg).WithField("config.image").WithHint(hint)
}

// resolvedImage is the image that a task's config names.
type resolvedImage struct {
	image   client.Image
	digest  string // to which the run is pinned; of an archive, that of its index
	warning string
}

// resolveImage finds the image locally, imports it from an archive, or pulls it.
func (d *Driver) resolveImage(ctx context.Context, conn *client.Client, snapshotter, ref string,
	req *driverpb.PrepareRequest) (resolvedImage, error) {
	if _, path, ok := sheaf.CutArchive(ref); ok {
		return fromArchive(ctx, conn, path)
	}
	return d.fromRegistry(ctx, conn, snapshotter, ref, req)
}

func unsupportedPlatform() error {
	return invalid("the image has nothing for this machine, "+platforms.DefaultString(),
		"build it for this platform, or run the job where its platform is")
}

// validateImage rejects images that can never run here, before any other work.
func validateImage(ctx context.Context, img client.Image) error {
	desc, err := img.Config(ctx)
	if errdefs.IsNotFound(err) {
		return unsupportedPlatform()
	}
	if err != nil {
		return invalid("its config cannot be read: "+err.Error(), "build the image again")
	}
	blob, err := images.Platforms(ctx, img.ContentStore(), desc)
	if err == nil && len(blob) > 0 && !machinePlatform.Match(blob[0]) {
		return unsupportedPlatform()
	}
	image, err := imageConfig(ctx, img)
	if err != nil {
		return err
	}
	for _, id := range strings.SplitN(image.Config.User, ":", 2) {
		if n, err := strconv.ParseUint(id, 10, 64); err == nil && n > math.MaxInt32 || errors.Is(err, strconv.ErrRange) {
			return invalid(fmt.Sprintf("its user %q is out of range", image.Config.User), "use an ID up to 2147483647")
		}
	}
	return nil
}

// maxConfigBlob bounds an image's config, in bytes; real ones are a few KiB.
const maxConfigBlob = 4 << 20

// imageConfig reads the image's config.
func imageConfig(ctx context.Context, img client.Image) (v1.Image, error) {
	desc, err := img.Config(ctx)
	if err != nil {
		return v1.Image{}, err
	}
	if desc.Size > maxConfigBlob {
		return v1.Image{}, invalid(fmt.Sprintf("its config is %d bytes long, more than %d", desc.Size, maxConfigBlob),
			"build the image again")
	}
	var spec v1.Image
	b, err := content.ReadBlob(ctx, img.ContentStore(), desc)
	if err == nil {
		err = json.Unmarshal(b, &spec)
	}
	if err != nil {
		return v1.Image{}, invalid("its config cannot be read: "+err.Error(), "build the image again")
	}
	return spec, nil
}
