package upload

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const smallDiskBytes = 8 << 20

func TestRejections(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, ClientSettings: execOnly})
	disk := c.Clients[0].DataDir
	must(t, os.MkdirAll(disk, 0o755))
	must(t, unix.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("mode=755,size=", smallDiskBytes)))
	t.Cleanup(func() { must(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	c.Start()
	t.Run("full disk", func(t *testing.T) { testFullDisk(t, c) })
}

func checkNoPacks(t *testing.T, c *harness.Cluster) {
	t.Helper()
	if size, count := storedBytes(c); count > 0 {
		t.Errorf("got %d bytes in %d packs, want none", size, count)
	}
}

func testFullDisk(t *testing.T, c *harness.Cluster) {
	u, dir := newUser(t, c), harness.TempDir(t)
	writeRandom(t, filepath.Join(dir, "large"), 2*smallDiskBytes)
	u.fails([]string{"input", "upload", dir}, "the upload needs 16MiB", "free disk space")
	checkNoPacks(t, c)

	// The disk may also fill after that check.
	nodes, err := harness.ReadNodes(c.Servers[0].API)
	must(t, err)
	content := bytes.Repeat([]byte("x"), 2*smallDiskBytes)
	p := api.Pack{SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), Size: int64(len(content))}
	err = c.Servers[0].API.PutPack(t.Context(), p, nodes[0].ID, bytes.NewReader(content))
	if sheaf.ClassOf(err) != sheaf.TooLarge || !strings.Contains(err.Error(), "its disk is full") {
		t.Errorf("got %v for a pack that does not fit, want that the disk is full", err)
	}
	checkNoPacks(t, c)

	must(t, os.Truncate(filepath.Join(dir, "large"), 1000))
	if got := u.upload(dir); got.SentPacks != 2 {
		t.Errorf("got %+v for a file that fits, want its pack and an index sent", got)
	}
}
