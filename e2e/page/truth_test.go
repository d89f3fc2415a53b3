package page

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestPageTellsTheTruth drives the page through lost responses, outages and the loss of machines. e2e/page/truth.mjs has the steps.
func TestPageTellsTheTruth(t *testing.T) {
	t.Parallel()
	jobtest.NeedBrowser(t)
	image, dir := jobtest.ImageArchive(t, containerdtest.Busybox(t)), harness.TempDir(t)
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 3, Clients: 2, ACL: true,
		ClientSettings: fmt.Sprintf("drivers = [\"exec\", \"containerd\"]\nfile_root %q {}\nfile_root %q {}", dir, filepath.Dir(image))})
	faults := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/leader" {
			c.Leader().Kill()
		} else {
			c.Clients[1].Kill()
		}
	}))
	defer faults.Close()

	jobtest.Browse(t, "truth.mjs", "PAGE="+c.Clients[0].Address, "TOKEN="+c.Token, "DIR="+dir,
		"IMAGE=docker-archive:"+image, "FAULTS="+faults.URL, "TIMEOUT="+cmp.Or(os.Getenv("TIMEOUT"), "90000"))
}
