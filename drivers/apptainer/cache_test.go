package apptainer

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/opencontainers/go-digest"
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
