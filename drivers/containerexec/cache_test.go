package containerexec

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/sheaf-run/agent/drivers/containerd"
)

// TestPublishFromTwoNodes: where locks hold only within a node, the second node that unpacked an image deleted the one that the first was
// using. Only a corrupt image is replaced.
func TestPublishFromTwoNodes(t *testing.T) {
	c, id := cache{dir: t.TempDir()}, digest.FromString("image").String()
	// unpack publishes an image whose one file names the node, and returns that file of the image in the cache.
	unpack := func(node string) (*image, string) {
		t.Helper()
		tmp := filepath.Join(c.dir, "tmp-"+node)
		err := errors.Join(os.MkdirAll(filepath.Join(tmp, "root"), 0o755),
			os.WriteFile(filepath.Join(tmp, "root", "node"), []byte(node), 0o644),
			os.WriteFile(filepath.Join(tmp, "config.json"), []byte("{}"), 0o600))
		if err := errors.Join(err, c.publish(tmp, id)); err != nil {
			t.Fatalf("%s: got %v, want the image published", node, err)
		}
		img, err := c.open(id)
		if err != nil {
			t.Fatalf("%s: got %v, want the image", node, err)
		}
		t.Cleanup(img.close)
		content, err := os.ReadFile(filepath.Join(img.root(), "node"))
		if err != nil {
			t.Fatal(err)
		}
		return img, string(content)
	}
	first, _ := unpack("first")
	if _, got := unpack("second"); got != "first" {
		t.Errorf("got the image of the %s node, want that of the first", got)
	}
	if err := os.Truncate(first.lock.Name(), 0); err != nil {
		t.Fatal(err)
	}
	if _, got := unpack("third"); got != "third" {
		t.Errorf("after corruption: got the image of the %s node, want that of the third", got)
	}
}

// blockingImage returns an image whose download calls a function, and then fails.
func blockingImage(name string, during func()) *containerd.Image {
	return &containerd.Image{Digest: digest.FromString(name).String(), Fetch: func(context.Context) (v1.Manifest, error) {
		during()
		return v1.Manifest{}, errDownload
	}}
}

var errDownload = errors.New("the download has failed")

// TestDownloads: expired images went only after a download, which a full disk prevented; and one download blocked all other images.
func TestDownloads(t *testing.T) {
	c := cache{dir: t.TempDir(), fetcher: &containerd.Fetcher{TTL: time.Hour}}
	add := func(name string, age time.Duration) string {
		config := filepath.Join(c.dir, digest.FromString(name).Encoded(), "config.json")
		err := errors.Join(os.Mkdir(filepath.Dir(config), 0o700), os.WriteFile(config, []byte("{}"), 0o600),
			os.Chtimes(config, time.Time{}, time.Now().Add(-age)))
		if err != nil {
			t.Fatal(err)
		}
		return config
	}
	expired, recent := add("expired", 2*time.Hour), add("recent", time.Minute)
	get := func(ctx context.Context, name string, during func()) error {
		_, err := c.openOrAdd(ctx, nil, blockingImage(name, during), t.TempDir())
		return err
	}
	err := get(t.Context(), "large", func() {
		_, expiredErr := os.Stat(expired)
		if _, recentErr := os.Stat(recent); expiredErr == nil || recentErr != nil {
			t.Errorf("got %v for the expired image and %v for the recent one, want only the first removed", expiredErr, recentErr)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel() // so that a wait fails
		for name, want := range map[string]error{"recent": nil, "other": errDownload, "large": context.Canceled} {
			if err := get(ended, name, func() {}); !errors.Is(err, want) {
				t.Errorf("%s during a download: got %v, want %v", name, err, want)
			}
		}
	})
	if !errors.Is(err, errDownload) {
		t.Errorf("got %v, want a download", err)
	}
}
