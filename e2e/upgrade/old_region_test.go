package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// mixedJob writes a line for a file of each region, with that region's secret.
const mixedJob = `job "mixed" {
  reuse = %t
  input "near" {
    source = %q
    region = "eu"
  }
  input "far" {
    source = %q
    region = "us"
  }
  split { glob = "/*/*" }
  shell = "echo $(cat ${item.path}) $KEY > out/all"
  task "t" {
    secret "key" { env = "KEY" }
  }
  output "out" { merge = "concat" }
  multiregion {
    region "eu" {}
    region "us" {}
  }
}`

// TestRegionOfLastRelease: a region of the last release runs shares and is a home. Its outputs are reused until its secret changes.
func TestRegionOfLastRelease(t *testing.T) {
	t.Parallel()
	current := newCluster(t, lastRelease, harness.ClusterConfig{Servers: 1, Clients: 1})
	old := newCluster(t, lastRelease, harness.ClusterConfig{Servers: 1, Clients: 1, NamePrefix: "old-", Binary: lastRelease.agent})
	startRegions(t, current, old)
	runs := 0
	check := func(home *cluster, reuse bool, want string, reused int) {
		t.Helper()
		runs++
		id, file, out := fmt.Sprint("mixed-", runs), filepath.Join(t.TempDir(), "job.hcl"), filepath.Join(t.TempDir(), "out")
		harness.WriteFile(t, file, fmt.Sprintf(mixedJob, reuse, filepath.Join(current.Shared, "in"), filepath.Join(old.Shared, "in")))
		a := home.Leader()
		if r := (harness.Command{Binary: a.Binary, Env: a.Env()}).Run("job", "run", "-id", id, "-o", out, file); r.Code != 0 {
			t.Fatalf("%s: got exit code %d, want 0\n%s", id, r.Code, r.Stderr)
		}
		got := strings.Join(strings.Fields(harness.ReadFile(t, out, "outputs", "out", "all")), " ")
		if n := a.Status(id).Partitions.Reused; got != want || n != reused {
			t.Errorf("%s: got %q with %d reused partitions, want %q with %d", id, got, n, want, reused)
		}
	}
	check(old, false, "eu first us first", 0)
	check(current, false, "eu first us first", 0)
	check(current, true, "eu first us first", 0)
	check(current, true, "eu first us first", 2)
	old.putSecret("second")
	check(current, true, "eu first us second", 1)
}

// startRegions starts two clusters as a federation, each with the input and the secret of mixedJob.
func startRegions(t *testing.T, home, remote *cluster) {
	t.Helper()
	federate(t, home, remote)
	for name, c := range map[string]*cluster{homeRegion: home, remoteRegion: remote} {
		c.Start()
		if err := os.Mkdir(filepath.Join(c.Shared, "in"), 0o755); err != nil {
			t.Fatal(err)
		}
		harness.WriteFile(t, filepath.Join(c.Shared, "in", "file"), name)
		c.putSecret("first")
	}
	for _, c := range []*cluster{home, remote} {
		harness.WaitFor(t, "both regions are reachable", func() bool {
			list, err := harness.Probe(c.Leader().API.RegionStatus)
			return err == nil && len(list) == 2 && list[0].Reachable && list[1].Reachable
		})
	}
}

func (c *cluster) putSecret(value string) {
	c.T.Helper()
	secret := api.SecretPut{Value: []byte(value), Jobs: []string{"*"}}
	if _, err := c.Leader().API.PutSecret(c.T.Context(), "default", "key", secret); err != nil {
		c.T.Fatal(err)
	}
}
