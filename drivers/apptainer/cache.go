package apptainer

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/archive"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// lockPoll is how often a process checks whether another one has finished its download.
	lockPoll = 50 * time.Millisecond
	// downloadPrefix begins the name of a download's directory.
	downloadPrefix = "tmp"
	// maxDownloadAge is the age at which such a directory must be that of a killed process.
	maxDownloadAge = 24 * time.Hour
)

// cache is a directory of unpacked images:
//
//	HEX/root, HEX/config.json   an image, by its digest; users hold a shared lock of config.json, whose time is that of the last use
//	ref-HEX                     a link to the digest that a reference or an archive had last
//	lock                        held by the process that downloads, so that others do not repeat its work
//	tmp-N                       one download
//
// In a shared home directory, locks may hold only within each node, or not at all. So an image appears by a rename, and is never replaced.
type cache struct {
	dir     string
	fetcher *containerd.Fetcher
}

// image is an unpacked image in use.
type image struct {
	digest string
	lock   *os.File // config.json
	config v1.ImageConfig
	users  int // guarded by Driver.mu
}

func (img *image) root() string { return filepath.Join(filepath.Dir(img.lock.Name()), "root") }

func (img *image) close() {
	_ = os.Chtimes(img.lock.Name(), time.Time{}, time.Now()) // otherwise it is removed earlier
	_ = img.lock.Close()
}

// get returns the image that a task names. It downloads and unpacks it only if its digest is new.
func (c cache) get(ctx context.Context, ref string, req *driverpb.PrepareRequest) (_ *image, warning string, err error) {
	source, err := c.fetcher.Source(ref, req)
	if err != nil {
		return nil, "", err
	}
	link, pinned := filepath.Join(c.dir, "ref-"+digest.FromString(source.Key).Encoded()), req.GetPinnedDigest()
	last, _ := os.Readlink(link) // missing at the first use
	if _, _, isArchive := sheaf.CutArchive(ref); pinned != "" && !isArchive {
		last = pinned // the registry has granted this run access
	}
	if source.Fixed && (pinned == "" || pinned == last) {
		if img, err := c.open(last); err == nil {
			return img, "", nil
		}
	}
	unlock, err := c.lock(ctx)
	if err != nil {
		return nil, "", fmt.Errorf("lock the cache of images: %w", err)
	}
	defer unlock()
	c.removeKilledDownloads()
	tmp, err := os.MkdirTemp(c.dir, downloadPrefix+"-")
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = rmtree.Tree(tmp) }() // otherwise a later download removes it
	store, err := local.NewStore(filepath.Join(tmp, "content"))
	if err != nil {
		return nil, "", err
	}
	found, err := source.Resolve(ctx, store)
	if err != nil {
		if sheaf.ClassOf(err) == sheaf.Unavailable && req.GetReportsWarning() {
			if img, openErr := c.open(last); openErr == nil {
				return img, fmt.Sprintf("it may be out of date: %v; using the node's copy, %s", err, last), nil
			}
		}
		return nil, "", err
	}
	if pinned != "" && found.Digest != pinned {
		return nil, "", sheaf.Invalid.Errorf("it is %s now, and the run began with %s", found.Digest, pinned).WithField("config.image").
			WithHint("submit the job again")
	}
	img, err := c.open(found.Digest)
	if err != nil {
		if err := c.add(ctx, store, found, filepath.Join(tmp, "image")); err != nil {
			return nil, "", err
		}
		if img, err = c.open(found.Digest); err != nil {
			return nil, "", err
		}
	}
	_ = os.Remove(link)
	if found.Warning == "" { // which the next run must get too
		_ = os.Symlink(found.Digest, link) // without it, the next run reads the source again
	}
	if err := c.removeUnused(tmp); err != nil {
		slog.Warn("unused images not removed", "error", err)
	}
	return img, found.Warning, nil
}

func (c cache) removeKilledDownloads() {
	entries, _ := os.ReadDir(c.dir) // the download reports the error
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && strings.HasPrefix(e.Name(), downloadPrefix) && time.Since(info.ModTime()) > maxDownloadAge {
			_ = rmtree.Tree(filepath.Join(c.dir, e.Name())) // the next download tries again
		}
	}
}

// flock locks a file, if its file system has locks.
func flock(f *os.File, how int) error {
	if err := unix.Flock(int(f.Fd()), how); !filelock.IsUnsupported(err) {
		return err
	}
	return nil
}

// lock waits until no other download changes the cache.
func (c cache) lock(ctx context.Context) (unlock func(), err error) {
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(c.dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		if err = flock(f, unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return func() { _ = f.Close() }, nil
		}
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = wait.Sleep(ctx, lockPoll)
		}
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
}

// open returns the image with a digest, if the cache has it.
func (c cache) open(id string) (*image, error) {
	parsed, err := digest.Parse(id)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(filepath.Join(c.dir, parsed.Encoded(), "config.json"))
	if err != nil {
		return nil, err
	}
	var spec v1.Image
	err = errors.Join(flock(f, unix.LOCK_SH), json.NewDecoder(f).Decode(&spec))
	if err == nil {
		_ = os.Chtimes(f.Name(), time.Time{}, time.Now()) // otherwise it is removed earlier
		_, err = os.Stat(f.Name())                        // it may have been removed before the lock
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &image{digest: id, lock: f, config: spec.Config}, nil
}

// add unpacks an image into tmp, and renames that into the cache.
func (c cache) add(ctx context.Context, store content.Store, found *containerd.Image, tmp string) error {
	manifest, err := found.Fetch(ctx)
	if err != nil {
		return err
	}
	config, err := content.ReadBlob(ctx, store, manifest.Config)
	root := filepath.Join(tmp, "root")
	if err = errors.Join(err, os.MkdirAll(root, 0o755)); err != nil {
		return err
	}
	for _, layer := range manifest.Layers {
		if err := applyLayer(ctx, store, layer, root); err != nil {
			return fmt.Errorf("unpack layer %s into %s: %w", layer.Digest, c.dir, err)
		}
	}
	if err := errors.Join(addMountPoints(root), os.WriteFile(filepath.Join(tmp, "config.json"), config, 0o600), syncTree(tmp)); err != nil {
		return err
	}
	return c.publish(tmp, found.Digest)
}

// publish renames an unpacked image into the cache, unless another node has been faster. It replaces only one that cannot be used.
func (c cache) publish(tmp, id string) error {
	final := filepath.Join(c.dir, digest.Digest(id).Encoded())
	err := os.Rename(tmp, final)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if img, err := c.open(id); err == nil {
		img.close()
		return nil
	}
	if err := rmtree.Tree(final); err != nil {
		return err
	}
	return os.Rename(tmp, final)
}

// syncTree keeps a power failure from leaving an image with empty files.
func syncTree(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Syncfs(int(f.Fd()))
}

func applyLayer(ctx context.Context, store content.Provider, layer v1.Descriptor, root string) error {
	blob, err := store.ReaderAt(ctx, layer)
	if err != nil {
		return err
	}
	defer blob.Close()
	stream, err := compression.DecompressStream(content.NewReader(blob))
	if err != nil {
		return err
	}
	defer stream.Close()
	_, err = archive.Apply(ctx, root, stream, archive.WithNoSameOwner(), archive.WithFilter(unprivileged))
	return err
}

// unprivileged reduces an entry to what a user without root can create, and then change and delete.
func unprivileged(h *tar.Header) (keep bool, _ error) {
	h.Mode, h.PAXRecords = h.Mode&0o1777|0o600, nil
	if h.Typeflag == tar.TypeDir {
		h.Mode |= 0o700
	}
	return h.Typeflag != tar.TypeChar && h.Typeflag != tar.TypeBlock, nil
}

// addMountPoints creates what Apptainer expects in an image. An entry that exists, also as a link that leaves the image, stays as it is.
func addMountPoints(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range []string{"dev", "proc", "sys", "tmp", "etc", "run", "var", "var/tmp", workPath[1:]} {
		_ = root.Mkdir(name, 0o755)
	}
	for _, name := range []string{"etc/passwd", "etc/group", "etc/hosts", "etc/resolv.conf", initPath[1:]} {
		if f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644); err == nil {
			_ = f.Close() // it is empty
		}
	}
	return nil
}

// removeUnused moves the images that were not used within their TTL into trash, and removes the links to missing images.
func (c cache) removeUnused(trash string) error {
	entries, err := os.ReadDir(c.dir)
	for _, e := range entries { // sorted, so links come last
		name := filepath.Join(c.dir, e.Name())
		if id, linkErr := os.Readlink(name); linkErr == nil {
			_, hex, _ := strings.Cut(id, ":")
			if _, statErr := os.Stat(filepath.Join(c.dir, hex)); errors.Is(statErr, fs.ErrNotExist) {
				err = errors.Join(err, os.Remove(name))
			}
			continue
		}
		f, openErr := os.OpenFile(filepath.Join(name, "config.json"), os.O_RDWR, 0)
		if openErr != nil {
			continue // not an image
		}
		if info, statErr := f.Stat(); statErr == nil && time.Since(info.ModTime()) > c.fetcher.TTL &&
			flock(f, unix.LOCK_EX|unix.LOCK_NB) == nil {
			err = errors.Join(err, os.MkdirAll(trash, 0o700), os.Rename(name, filepath.Join(trash, e.Name())))
		}
		_ = f.Close() // nothing was written
	}
	return err
}
