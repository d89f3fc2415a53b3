package containerd

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/images/archive"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/distribution/reference"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// Fetcher gets images for another runtime, without a daemon. References, credentials, mirrors and digests are those of the driver.
type Fetcher struct {
	// TTL is how long the node keeps unused images.
	TTL        time.Duration
	registries registries
}

// NewFetcher returns a fetcher with the node's settings.
func NewFetcher() *Fetcher {
	return &Fetcher{TTL: imageTTL(),
		registries: registries{hostsDir: os.Getenv(HostsVariable), dockerConfig: os.Getenv(DockerConfigVariable)}}
}

// UseUserLogins makes a fetcher that has not been used yet pull with what `docker login` and `podman login` have stored for this user.
func (f *Fetcher) UseUserLogins() { f.registries.userLogins = true }

// Source is an image that has been named, but not read yet.
type Source struct {
	// Key identifies the reference with its credentials, or the version of the archive's file.
	Key string
	// Fixed reports that Key always has the same digest.
	Fixed bool
	// Moves reports that an earlier digest of Key must not stand in for its registry.
	Moves bool
	// Resolve finds the digest. It reads all of an archive into the store, and nothing of an image in a registry.
	Resolve func(context.Context, content.Store) (*Image, error)
}

// Image is an image with a known digest.
type Image struct {
	Digest, Warning string
	// Fetch completes the image in the store of Resolve, and returns its manifest for this machine.
	Fetch func(context.Context) (v1.Manifest, error)
}

// Source parses the image of a task. If a registry is unavailable, the errors of the result are a [drivers.RetryError] or of class
// sheaf.Unavailable.
func (f *Fetcher) Source(ref string, req *driverpb.PrepareRequest) (*Source, error) {
	if _, path, ok := sheaf.CutArchive(ref); ok {
		file, name, err := openArchive(path)
		if err != nil {
			return nil, err
		}
		return &Source{Key: name, Fixed: true, Resolve: func(ctx context.Context, store content.Store) (*Image, error) {
			return readArchive(ctx, store, path)
		}}, file.Close()
	}
	secret := req.GetRegistryCredentials()
	parsed, err := parseReference(ref, secret)
	if err != nil {
		return nil, err
	}
	name := parsed.String()
	_, fixed := parsed.(reference.Digested)
	if pinned := req.GetPinnedDigest(); pinned != "" {
		name, fixed = reference.TrimNamed(parsed).String()+"@"+pinned, true
	}
	return &Source{Key: name + " " + accessID(secret), Fixed: fixed, Moves: !fixed && isMoving(parsed),
		Resolve: func(ctx context.Context, store content.Store) (*Image, error) {
			return f.resolve(ctx, store, name, parsed.Name(), secret)
		}}, nil
}

func readArchive(ctx context.Context, store content.Store, path string) (*Image, error) {
	file, _, err := openArchive(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	index, err := importIndex(ctx, store, file)
	if err != nil {
		return nil, err
	}
	desc, warning, err := selectImage(ctx, store, index)
	if err != nil {
		return nil, err
	}
	return &Image{Digest: index.Digest.String(), Warning: warning, Fetch: func(ctx context.Context) (v1.Manifest, error) {
		return readManifest(ctx, store, desc)
	}}, nil
}

// importIndex reads an archive into a store.
func importIndex(ctx context.Context, store content.Store, file *os.File) (v1.Descriptor, error) {
	tar, err := openTar(ctx, file)
	if err != nil {
		return v1.Descriptor{}, unreadableArchive(err)
	}
	defer tar.Close()
	index, err := archive.ImportIndex(ctx, opaqueStore{store}, tar)
	if err != nil {
		return v1.Descriptor{}, unreadableArchive(err)
	}
	return index, nil
}

func (f *Fetcher) resolve(ctx context.Context, store content.Store, name, repository string, secret []byte) (*Image, error) {
	route, err := f.registries.newRoute(ctx, repository, secret)
	if err != nil {
		return nil, err
	}
	r := f.registries.newResolver(route)
	explain := func(err error) error {
		err = r.classify(err, route)
		o, ok := errors.AsType[*outage](err)
		if !ok {
			return err
		}
		failure := sheaf.Unavailable.New(o.Error() + "; " + o.hint())
		if o.permanent {
			return failure
		}
		return &drivers.RetryError{Err: failure, After: max(time.Until(o.until), firstBackoff)}
	}
	name, desc, err := r.Resolve(ctx, name)
	if err != nil {
		return nil, explain(err)
	}
	return &Image{Digest: desc.Digest.String(), Fetch: func(ctx context.Context) (v1.Manifest, error) {
		defer r.external.CloseIdleConnections()
		fetcher, err := r.Fetcher(ctx, name)
		if err == nil {
			children := images.LimitManifests(images.FilterPlatforms(images.ChildrenHandler(store), machinePlatform), machinePlatform, 1)
			err = images.Dispatch(ctx, images.Handlers(images.HandlerFunc(r.visit), remotes.FetchHandler(store, fetcher), children), nil,
				desc)
		}
		if err != nil {
			return v1.Manifest{}, explain(err)
		}
		return readManifest(ctx, store, desc)
	}}, nil
}

func readManifest(ctx context.Context, store content.Provider, desc v1.Descriptor) (v1.Manifest, error) {
	manifest, err := images.Manifest(ctx, store, desc, machinePlatform)
	if err != nil {
		return manifest, unsupportedPlatform()
	}
	if manifest.Config.Size > maxConfigBlob {
		return manifest, invalid("its config is too long", "build the image again")
	}
	platform, err := images.ConfigPlatform(ctx, store, manifest.Config)
	if err != nil {
		return manifest, invalid("its config cannot be read: "+err.Error(), "build the image again")
	}
	if !machinePlatform.Match(platform) {
		return manifest, unsupportedPlatform()
	}
	return manifest, nil
}
