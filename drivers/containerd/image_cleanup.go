package containerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// ImagesVariable is the environment variable that sets how long unused images are kept, as in "72h".
	ImagesVariable = "SHEAF_CONTAINERD_IMAGES"
	// DefaultImages keeps the images of a nightly run until the next night.
	DefaultImages = 36 * time.Hour
	// gcRunsPerTTL is how often the driver searches for unused images within their TTL.
	gcRunsPerTTL = 24

	// labelUsed is the time at which this driver last used an image, in Unix seconds. Images without it
	// belong to others.
	labelUsed = "run.sheaf/used"
)

// imageTTL returns how long unused images are kept.
func imageTTL() time.Duration {
	if d, err := time.ParseDuration(os.Getenv(ImagesVariable)); err == nil && d > 0 {
		return d
	}
	return DefaultImages
}

// lastUsedLabels returns the labels of an image that is in use now.
func lastUsedLabels() map[string]string {
	return map[string]string{labelUsed: strconv.FormatInt(time.Now().Unix(), 10)}
}

// touchImage records on an image that it is in use now.
func touchImage(ctx context.Context, conn *client.Client, name string) error {
	_, err := conn.ImageService().Update(ctx, images.Image{Name: name, Labels: lastUsedLabels()}, "labels."+labelUsed)
	if err != nil {
		return fmt.Errorf("note that image %s is used: %w", name, err)
	}
	return nil
}

// collectImages removes images that have not been used for long. Only Prepare calls it, before it has an image
// of its own: no image may be removed between the time it is found and the time it is prepared.
func (d *Driver) collectImages(ctx context.Context, conn *client.Client) error {
	d.mu.Lock()
	isDue := time.Since(d.lastImageGC) >= d.imageTTL/gcRunsPerTTL
	d.mu.Unlock()
	if !isDue || !d.prepareMu.TryLock() {
		return nil
	}
	defer d.prepareMu.Unlock()
	d.mu.Lock()
	d.lastImageGC = time.Now()
	inUse := map[string]bool{} // digests and names
	for digest := range d.prepared {
		inUse[digest] = true
	}
	d.mu.Unlock()
	all, err := conn.ImageService().List(ctx, fmt.Sprintf("labels.%q", labelUsed))
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	containers, err := conn.ContainerService().List(ctx)
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	for _, c := range containers {
		inUse[c.Image] = true
	}
	var errs []error
	for _, img := range all {
		path, err := strconv.ParseInt(img.Labels[labelUsed], 10, 64)
		switch {
		case err != nil || time.Since(time.Unix(path, 0)) < d.imageTTL:
		case inUse[img.Target.Digest.String()] || inUse[img.Name]:
			errs = append(errs, touchImage(ctx, conn, img.Name))
		default:
			if err := conn.ImageService().Delete(ctx, img.Name); err != nil && !errdefs.IsNotFound(err) {
				errs = append(errs, fmt.Errorf("remove image %s: %w", img.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// preparedImage is an image that is ready to run, with the number of runs that have prepared it.
type preparedImage struct {
	*template
	refs int
}

// addPrepared records another run that has prepared an image. The newest template replaces the earlier one.
func (d *Driver) addPrepared(handle string, t *template) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.prepared[handle]
	if p == nil {
		p = &preparedImage{}
		d.prepared[handle] = p
	}
	p.template = t
	p.refs++
}

// Release releases the handle of one Prepare; the image stays as a cache.
func (d *Driver) Release(_ context.Context, handle string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.prepared[handle]; p != nil {
		p.refs--
		if p.refs == 0 {
			delete(d.prepared, handle)
		}
	}
	return nil
}

// template returns the template of a handle.
func (d *Driver) template(handle string) (*template, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.prepared[handle]; p != nil {
		return p.template, nil
	}
	return nil, sheaf.Internal.Errorf("image %s is not prepared", handle)
}
