package containerexec

import (
	"context"
	"crypto/rand"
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
//	lock-HEX                    held by the process that downloads an image, so that others do not repeat its work
//	tmp-N                       one download, or an image that is being removed
//
// In a shared home directory, locks may hold only within each node, or not at all. So an image appears by a rename, and is never replaced.
type cache struct {
	dir     string
	fetcher *containerd.Fetcher
}

// image is an image in use.
type image struct {
	digest   string
	engineID string // if an engine has it
	config   v1.ImageConfig
	dir      string   // in the cache; "" if an engine has it
	lock     *os.File // its config.json
	users    int      // guarded by Driver.mu
}

func (img *image) root() string { return filepath.Join(img.dir, "root") }

func (img *image) close() {
	if img.lock == nil {
		return
	}
	_ = os.Chtimes(img.lock.Name(), time.Time{}, time.Now()) // otherwise it is removed earlier
	_ = img.lock.Close()
}

// link returns the path of the link to the digest that a source had last.
func (c cache) link(source *containerd.Source) string {
	return filepath.Join(c.dir, "ref-"+digest.FromString(source.Key).Encoded())
}

// get returns the image that a task names. It downloads and unpacks it only if its digest is new.
func (c cache) get(ctx context.Context, ref string, req *driverpb.PrepareRequest) (_ *image, warning string, err error) {
	source, err := c.fetcher.Source(ref, req)
	if err != nil {
		return nil, "", err
	}
	link, pinned := c.link(source), req.GetPinnedDigest()
	_, _, isArchive := sheaf.CutArchive(ref)
	if isArchive { // finding its digest reads all of it
		unlock, err := c.lock(ctx, source.Key)
		if err != nil {
			return nil, "", err
		}
		defer unlock()
	}
	last, _ := os.Readlink(link) // missing at the first use
	if pinned != "" && !isArchive {
		last = pinned // the registry has granted this run access
	}
	if source.Fixed && (pinned == "" || pinned == last) {
		if img, err := c.open(last); err == nil {
			return img, "", nil
		}
	}
	if isArchive { // it is written to the disk before its digest is known
		c.removeUnused("")
	}
	tmp, store, err := c.newDownload()
	if err != nil { // the disk may be full. Otherwise nothing is removed before the registry has replied: it may be down
		c.removeUnused(last)
		tmp, store, err = c.newDownload()
	}
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = rmtree.Tree(tmp) }() // otherwise a later download removes it
	found, err := source.Resolve(ctx, store)
	if err != nil {
		if sheaf.ClassOf(err) == sheaf.Unavailable && req.GetReportsWarning() && !source.Moves {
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
	img, err := c.openOrAdd(ctx, store, found, filepath.Join(tmp, "image"))
	if err != nil {
		return nil, "", err
	}
	_ = os.Remove(link)
	if found.Warning == "" { // which the next run must get too
		_ = os.Symlink(found.Digest, link) // without it, the next run reads the source again
	}
	return img, found.Warning, nil
}

// newDownload creates the directory of a download, with a store for its blobs.
func (c cache) newDownload() (dir string, _ content.Store, err error) {
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return "", nil, err
	}
	if dir, err = os.MkdirTemp(c.dir, downloadPrefix+"-"); err != nil {
		return "", nil, err
	}
	store, err := local.NewStore(filepath.Join(dir, "content"))
	if err != nil {
		return "", nil, errors.Join(err, rmtree.Tree(dir))
	}
	return dir, store, nil
}

// openOrAdd returns an image. If the cache does not have it, it unpacks it into tmp first, and renames that into the cache.
func (c cache) openOrAdd(ctx context.Context, store content.Provider, found *containerd.Image, tmp string) (*image, error) {
	c.removeUnused(found.Digest)
	if img, err := c.open(found.Digest); err == nil {
		return img, nil
	}
	unlock, err := c.lock(ctx, found.Digest)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if img, err := c.open(found.Digest); err == nil { // another process has downloaded it meanwhile
		return img, nil
	}
	manifest, err := found.Fetch(ctx)
	if err != nil {
		return nil, err
	}
	if err := unpack(ctx, store, manifest, tmp); err != nil {
		return nil, err
	}
	if err := syncTree(tmp); err != nil {
		return nil, err
	}
	if err := c.publish(tmp, found.Digest); err != nil {
		return nil, err
	}
	return c.open(found.Digest)
}

// lock waits until no other process gets the image with a key. unlock removes the lock's file, so a third process may not wait for a
// second one. That only repeats work.
func (c cache) lock(ctx context.Context, key string) (unlock func(), err error) {
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(c.dir, "lock-"+digest.FromString(key).Encoded()), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		if filelock.Try(f, filelock.Exclusive) {
			return func() { _, _ = os.Remove(f.Name()), f.Close() }, nil
		}
		err = wait.Sleep(ctx, lockPoll)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("wait for another download of it: %w", err), f.Close())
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
	filelock.Wait(f, filelock.Shared)
	err = json.NewDecoder(f).Decode(&spec)
	if err == nil {
		_ = os.Chtimes(f.Name(), time.Time{}, time.Now()) // otherwise it is removed earlier
		_, err = os.Stat(f.Name())                        // it may have been removed before the lock
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &image{digest: id, config: spec.Config, dir: filepath.Dir(f.Name()), lock: f}, nil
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

// removeUnused removes the images that were not used within their TTL, except for the one with the digest keep. It also removes the
// downloads of killed processes, and the links to missing images. It needs no free space.
func (c cache) removeUnused(keep string) {
	_, keepName, _ := strings.Cut(keep, ":")
	entries, _ := os.ReadDir(c.dir) // the download reports the error
	for _, e := range entries {     // sorted, so links come after images
		var err error
		path := filepath.Join(c.dir, e.Name())
		switch {
		case e.Type() == fs.ModeSymlink:
			err = c.removeIfDangling(path)
		case strings.HasPrefix(e.Name(), downloadPrefix):
			if info, statErr := e.Info(); statErr == nil && time.Since(info.ModTime()) > maxDownloadAge {
				err = rmtree.Tree(path)
			}
		case e.IsDir() && e.Name() != keepName:
			err = c.removeIfExpired(path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // another process may be faster
			slog.Warn("unused image not removed", "error", err)
		}
	}
}

func (c cache) removeIfDangling(link string) error {
	id, err := os.Readlink(link)
	if err != nil {
		return err
	}
	_, name, _ := strings.Cut(id, ":")
	if _, err := os.Stat(filepath.Join(c.dir, name)); errors.Is(err, fs.ErrNotExist) {
		return os.Remove(link)
	}
	return nil
}

// removeIfExpired renames an image before it removes it, so that nobody finds a part of it.
func (c cache) removeIfExpired(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, "config.json"), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	isExpired := err == nil && time.Since(info.ModTime()) > c.fetcher.TTL && filelock.Try(f, filelock.Exclusive)
	trash := filepath.Join(c.dir, downloadPrefix+"-"+rand.Text())
	if isExpired {
		err = os.Rename(dir, trash)
	}
	_ = f.Close() // nothing was written
	if !isExpired || err != nil {
		return err
	}
	return rmtree.Tree(trash)
}
