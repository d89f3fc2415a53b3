package containerd

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/containerd/v2/core/remotes/docker"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/registry"
	"github.com/sheaf-run/agent/internal/stall"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pullRetryBudget is how long one Prepare waits for a registry, in total. Meanwhile the run's work is held on this node
	// and the user sees no reason. Longer waits are left to the servers.
	pullRetryBudget = 15 * time.Second
	// firstBackoff is the delay after the first failure without Retry-After; it doubles.
	firstBackoff = time.Second
	// outageDelay is the minimum delay before the run's next attempt on this node, after pullRetryBudget did not suffice.
	outageDelay = 30 * time.Second

	// labelPulled is the time of an image's last pull, in RFC 3339. labelAccess identifies the secret of that pull.
	labelPulled = "run.sheaf/pulled"
	labelAccess = "run.sheaf/access"
)

// accessKey keeps labels from revealing anything about secrets. Such labels mean nothing to the next process.
var accessKey = rand.Text()

// accessID returns the value of labelAccess for a pull with a job's secret, which may be empty.
func accessID(secret []byte) string {
	if len(secret) == 0 {
		return "node"
	}
	mac := hmac.New(sha256.New, []byte(accessKey))
	mac.Write(secret)
	return hex.EncodeToString(mac.Sum(nil))
}

// fromRegistry returns the node's copy of an image whose digest is known, and otherwise pulls it. During an outage a tag
// other than latest falls back to the node's copy, if the warning about that reaches the user.
func (d *Driver) fromRegistry(
	ctx context.Context, conn *client.Client, snapshotter, ref string, req *driverpb.PrepareRequest,
) (resolvedImage, error) {
	secret := req.GetRegistryCredentials()
	parsed, err := parseReference(ref, secret)
	if err != nil {
		return resolvedImage{}, err
	}
	repository, name := parsed.Name(), parsed.String()
	if pinned := req.GetPinnedDigest(); pinned != "" { // the registry has granted this run access
		tag := name
		name = reference.TrimNamed(parsed).String() + "@" + pinned
		for _, name := range []string{name, tag} {
			if img, err := conn.GetImage(ctx, name); err == nil && img.Target().Digest.String() == pinned {
				return resolvedImage{image: img, digest: pinned}, nil
			}
		}
	}
	cached := cachedImage(ctx, conn, name, secret)
	if _, fixed := parsed.(reference.Digested); fixed && cached != nil {
		return resolvedImage{image: cached, digest: cached.Target().Digest.String()}, nil
	}
	var waited time.Duration
	for retry := 0; ; retry++ {
		img, err := d.pull(ctx, conn, snapshotter, name, repository, secret)
		if err == nil {
			return resolvedImage{image: img, digest: img.Target().Digest.String()}, nil
		}
		outageErr, ok := errors.AsType[*outage](err)
		if !ok {
			return resolvedImage{}, err
		}
		if cached != nil && req.GetReportsWarning() && !isMoving(parsed) {
			used := cached.Target().Digest.String()
			return resolvedImage{image: cached, digest: used,
				warning: fmt.Sprintf("it may be out of date: %v; using the node's copy of %s, %s",
					outageErr, cached.Labels()[labelPulled], used)}, nil
		}
		failure := sheaf.Unavailable.New(outageErr.Error() + "; " + outageErr.hint())
		delay := max(wait.Backoff(firstBackoff, time.Hour, retry), time.Until(outageErr.until))
		if outageErr.permanent {
			return resolvedImage{}, failure
		}
		waited += delay
		if waited > d.registries.retryBudget {
			return resolvedImage{}, &drivers.RetryError{Err: failure, After: max(delay, outageDelay)}
		}
		slog.Warn("waiting for a registry", "image", name, "delay", delay, "error", outageErr)
		if err := wait.Sleep(ctx, delay); err != nil {
			return resolvedImage{}, err
		}
	}
}

// isMoving reports whether a reference has the tag latest, which is the default. The node's copy of such an image may be of any age.
func isMoving(ref reference.Named) bool {
	tagged, ok := ref.(reference.Tagged)
	return ok && tagged.Tag() == "latest"
}

// parseReference parses the reference of an image, and checks the job's secret for its registry.
func parseReference(ref string, secret []byte) (reference.Named, error) {
	parsed, err := reference.ParseDockerRef(ref)
	if err != nil {
		return nil, invalid("this is not an image reference: "+err.Error(),
			`write it as in "docker.io/library/alpine:3", or oci-archive:PATH`)
	}
	_, err = registry.ParseSecret(secret, parsed.Name())
	return parsed, err
}

// cachedImage returns the node's copy of an image if it was pulled without a secret or with this one, or else nil.
func cachedImage(ctx context.Context, conn *client.Client, name string, secret []byte) client.Image {
	img, err := conn.GetImage(ctx, name)
	if err != nil {
		return nil
	}
	target := img.Target().Digest
	if !slices.Contains([]string{accessLabel(target, nil), accessLabel(target, secret)}, img.Labels()[labelAccess]) {
		return nil
	}
	return img
}

// accessLabel includes the digest: `ctr image import` replaces an image's content and keeps its labels.
func accessLabel(target digest.Digest, secret []byte) string {
	return target.String() + " " + accessID(secret)
}

// pull makes one attempt. Its error is an *outage if the registry did not respond about the image.
func (d *Driver) pull(ctx context.Context, conn *client.Client, snapshotter, name, repository string,
	secret []byte) (client.Image, error) {
	route, err := d.registries.newRoute(ctx, repository, secret)
	if err != nil {
		return nil, err
	}
	r := d.registries.newResolver(route)
	defer r.external.CloseIdleConnections()
	img, err := conn.Pull(ctx, name, client.WithPullUnpack, client.WithPullSnapshotter(snapshotter), client.WithResolver(r),
		client.WithPlatformMatcher(machinePlatform), client.WithImageHandler(images.HandlerFunc(r.visit)))
	if err != nil {
		return nil, r.classify(err, route)
	}
	labels := lastUsedLabels()
	labels[labelPulled], labels[labelAccess] = time.Now().UTC().Format(time.RFC3339), accessLabel(img.Target().Digest, secret)
	if _, err := conn.ImageService().Update(ctx, images.Image{Name: img.Name(), Labels: labels}, "labels"); err != nil {
		return nil, fmt.Errorf("label the image: %w", err)
	}
	return img, nil
}

// resolver records how far a pull got, because containerd has the same error for everything that is not found.
type resolver struct {
	remotes.Resolver
	route    *route
	external *http.Client // for the URLs in descriptors
	index    bool         // the name resolved to an index
	manifest atomic.Bool  // a manifest suits this machine
}

func (r *registries) newResolver(route *route) *resolver {
	return &resolver{Resolver: route.newResolver(), route: route, external: r.externalClient()}
}

func (rt *route) newResolver() remotes.Resolver {
	return docker.NewResolver(docker.ResolverOptions{Hosts: func(string) ([]docker.RegistryHost, error) { return rt.hosts, nil }})
}

// Resolve rejects Docker's format from before 2017, which containerd 2 cannot unpack.
func (r *resolver) Resolve(ctx context.Context, ref string) (string, v1.Descriptor, error) {
	name, desc, err := r.Resolver.Resolve(ctx, ref)
	if err != nil && r.route.anonymous != nil && r.route.outage.Load() == nil {
		anonymous := r.route.anonymous.newResolver()
		if publicName, public, anonymousErr := anonymous.Resolve(ctx, ref); anonymousErr == nil {
			r.Resolver, name, desc, err = anonymous, publicName, public, nil
		}
	}
	if errdefs.IsNotImplemented(err) || desc.MediaType == images.MediaTypeDockerSchema1Manifest {
		return "", v1.Descriptor{}, invalid("its manifest has Docker's old format, schema 1", "push the image again with a current tool")
	}
	r.index = images.IsIndexType(desc.MediaType)
	return name, desc, err
}

func (r *resolver) visit(_ context.Context, desc v1.Descriptor) ([]v1.Descriptor, error) {
	if images.IsManifestType(desc.MediaType) {
		r.manifest.Store(true)
	}
	return nil, nil
}

// saveHint ends the remedy for a failed pull. Images that were built on this machine are in no registry.
const saveHint = "; for an image of Docker or Podman, run `docker save -o FILE IMAGE` or `podman save -o FILE IMAGE`, " +
	"and use -image docker-archive:FILE"

// classify turns the error of a pull into one for the user.
func (r *resolver) classify(err error, route *route) error {
	if sheafErr, ok := errors.AsType[*sheaf.Error](err); ok {
		return sheafErr
	}
	if outageErr := route.outage.Load(); outageErr != nil { // containerd prefers a mirror's "not found"
		return outageErr
	}
	if outageErr, ok := errors.AsType[*outage](err); ok {
		return outageErr
	}
	if silence, ok := errors.AsType[*stall.Error](err); ok {
		return &outage{host: silence.Host, cause: "it was silent for " + silence.Limit.String()}
	}
	status, _ := errors.AsType[remoteerrors.ErrUnexpectedStatus](err)
	switch {
	case errdefs.IsNotFound(err) && r.index && !r.manifest.Load():
		return unsupportedPlatform()
	case errdefs.IsNotFound(err), errors.Is(err, docker.ErrInvalidAuthorization):
		return invalid("the registry has no such image, or denies access to it",
			"check the name and the tag; for an image that is not public "+route.keys.Remedy()+saveHint)
	case status.StatusCode == http.StatusUnauthorized, status.StatusCode == http.StatusForbidden:
		return invalid("the registry rejects the credentials for it", route.keys.Remedy())
	}
	return sheaf.Unavailable.New("pull it").WithCause(err)
}

// CachedDigest returns the digest of the node's copy of an image from a registry, or "".
func (d *Driver) CachedDigest(ctx context.Context, ref string) string {
	parsed, err := parseReference(ref, nil)
	if err != nil {
		return ""
	}
	ctx, stop := context.WithTimeout(ctx, fingerprintTimeout)
	defer stop()
	conn, ctx, err := d.daemon.connect(ctx)
	if err != nil {
		return ""
	}
	if img := cachedImage(ctx, conn, parsed.String(), nil); img != nil {
		return img.Target().Digest.String()
	}
	return ""
}
