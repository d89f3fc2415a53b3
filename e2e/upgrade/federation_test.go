package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// The names of two clusters in their federation: the upgraded one, which is authoritative, and another one.
const (
	homeRegion   = "eu"
	remoteRegion = "us"
)

// joinFederation connects the upgraded cluster to another one while it works, and runs a job in both. old lists runs of
// the last release.
func (u *rollingUpgrade) joinFederation(old []finishedRun) {
	u.t.Helper()
	start := time.Now()
	remote := newCluster(u.t, u.from, harness.ClusterConfig{Servers: 1, NamePrefix: "far-"})
	s := remote.Servers[0]
	s.Body += remote.ClientBlock()
	federate(u.t, u.cluster, remote)
	s.Spawn()
	u.checkDowngrade(u.Servers[0]) // which restarts it
	for _, a := range u.Servers[1:] {
		u.restart(a, harness.Binary)
	}
	remote.WaitReady()
	for _, a := range append(u.Servers[:len(u.Servers):len(u.Servers)], s) {
		harness.WaitFor(u.t, a.Name+" reaches both regions", func() bool {
			list, err := harness.Probe(a.API.RegionStatus)
			return err == nil && len(list) == 2 && list[0].Reachable && list[1].Reachable
		})
	}
	remote.SetToken(harness.Query(u.Cluster, "create a global token", func(ctx context.Context, a *harness.Agent) (api.NewToken, error) {
		return a.API.CreateToken(ctx, api.TokenRequest{Name: "root", Type: sheaf.TokenManagement, Global: true})
	}).Secret)
	harness.WaitFor(u.t, remoteRegion+" knows the global token", func() bool {
		_, err := harness.Probe(s.API.AutopilotState)
		return err == nil
	})
	u.t.Logf("the regions were connected after %s", time.Since(start).Round(time.Millisecond))
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { u.checkOldResults(remote, old) })
	u.runInBoth(remote)
	u.t.Logf("runs of both regions had ended after %s", time.Since(start).Round(time.Millisecond))
	for _, a := range u.Clients {
		u.checkForwarding(a, remote)
	}
}

// checkForwarding checks that a client's agent gives access to the other region, also if it is of the last release.
func (u *rollingUpgrade) checkForwarding(a *harness.Agent, remote *cluster) {
	u.t.Helper()
	nodes, err := harness.ReadNodes(a.NewClient(api.Config{Token: remote.Token, Region: remoteRegion}))
	if err != nil || len(nodes) != 1 || nodes[0].Name != remote.Servers[0].Name {
		u.t.Errorf("%s, region %s: got nodes %+v, %v, want its only node", a.Name, remoteRegion, nodes, err)
	}
}

// federate gives the servers of both clusters the federation block.
func federate(t *testing.T, c, remote *cluster) {
	t.Helper()
	certs, join := "", []string{}
	for _, x := range []*cluster{c, remote} {
		certs += harness.ReadFile(t, x.Config.Keys.CACert)
		for _, s := range x.Servers {
			s.Ports.Federation = harness.FreePort(t)
			join = append(join, strconv.Quote(s.FederationAddress()))
		}
	}
	ca, key := filepath.Join(remote.Dir, "regions.pem"), remote.Config.Keys.Generate("gossip", "federation.key")
	harness.WriteFile(t, ca, certs)
	for name, x := range map[string]*cluster{homeRegion: c, remoteRegion: remote} {
		for _, s := range x.Servers {
			s.Body += fmt.Sprintf(`
federation {
  name          = %q
  join          = [%s]
  authoritative = %q
  ca            = %q
  key_file      = %q
}
`, name, strings.Join(join, ", "), homeRegion, ca, key)
		}
	}
}

// checkOldResults checks that results of the last release can be read through the other region: one of each kind, or all in
// the long form.
func (u *rollingUpgrade) checkOldResults(remote *cluster, old []finishedRun) {
	u.t.Helper()
	seen := map[int]bool{}
	for _, d := range old {
		if seen[d.kind] && !harness.Long {
			continue
		}
		seen[d.kind] = true
		u.checkFiles(d.run, d.kind, func(run string) (map[string]string, error) {
			return remote.download(harness.Binary, run, "-region", homeRegion)
		})
	}
	if len(seen) != len(kinds) {
		u.t.Errorf("got finished runs of %d kinds from the last release, want %d", len(seen), len(kinds))
	}
}

// filesPerRegion is the number of files that each region reads in a run over both.
const filesPerRegion = 6

// twoRegionJob reads files of two regions. Each partition writes its number, its node and its file.
const twoRegionJob = `job "both" {
  input "near" {
    source = "file://%s"
    mount  = "/near"
    region = "eu"
  }
  input "far" {
    source = "file://%s"
    mount  = "/far"
    region = "us"
  }
  split {
    glob = "/*/*"
  }
  multiregion {
    region "eu" {
    }
    region "us" {
    }
    unreachable = "wait"
  }
  task "copy" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "echo $SHEAF_PARTITION_INDEX ${node.name} $(cat $(find -L $SHEAF_INPUT_NEAR $SHEAF_INPUT_FAR -type f)) >` +
	`$SHEAF_OUTPUT_BOOK/book"]
    }
  }
  output "book" {
    path  = "/book"
    merge = "concat"
  }
}`

// readerJob reads the result of a run over two regions.
const readerJob = `job "again" {
  count = 4
  input "book" {
    source = "job://both/book"
    mount  = "/book"
  }
  task "lines" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "echo ${node.name} $(wc -l <$SHEAF_INPUT_BOOK/book) >$SHEAF_OUTPUT_LINES/lines"]
    }
  }
  output "lines" {
    path  = "/lines"
    merge = "concat"
  }
}`

// runInBoth runs a job over both regions, and another that reads its result.
func (u *rollingUpgrade) runInBoth(remote *cluster) {
	u.t.Helper()
	var want []string
	dirs := map[string]string{}
	for name, shared := range map[string]string{homeRegion: u.Shared, remoteRegion: remote.Shared} {
		dirs[name] = filepath.Join(shared, "both")
		if err := os.Mkdir(dirs[name], 0o755); err != nil {
			u.t.Fatal(err)
		}
		for i := range filesPerRegion {
			content := fmt.Sprintf("%s-%d", name, i)
			harness.WriteFile(u.t, filepath.Join(dirs[name], content), content+"\n")
			want = append(want, content)
		}
	}
	u.mustSucceed("both", fmt.Sprintf(twoRegionJob, dirs[homeRegion], dirs[remoteRegion]))
	got, err := remote.download(harness.Binary, "both", "-region", homeRegion)
	if err != nil {
		u.t.Fatal(err)
	}
	var names []string
	for i, line := range strings.Split(strings.TrimSpace(got["book/book"]), "\n") {
		var index int
		var node, content string
		if _, err := fmt.Sscan(line, &index, &node, &content); err != nil || index != i {
			u.t.Errorf("line %d of the result: got %q (%v), want that partition's", i, line, err)
		}
		if strings.HasPrefix(content, remoteRegion) != (node == remote.Servers[0].Name) {
			u.t.Errorf("%s read %s, a file of another region", node, content)
		}
		names = append(names, content)
	}
	slices.Sort(names)
	slices.Sort(want)
	if !slices.Equal(names, want) {
		u.t.Errorf("got files %q, want %q", names, want)
	}

	u.mustSucceed("again", readerJob)
	if got, err = u.cluster.download(harness.Binary, "again"); err != nil {
		u.t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(got["lines/lines"]), "\n")
	for _, line := range lines {
		node, n, _ := strings.Cut(line, " ")
		if n != fmt.Sprint(2*filesPerRegion) {
			u.t.Errorf("%s: got %q lines, want %d", node, n, 2*filesPerRegion)
		}
	}
	if len(lines) != 4 {
		u.t.Errorf("got %q, want 4 lines", lines)
	}
}

// mustSucceed submits a run and waits until it has succeeded.
func (u *rollingUpgrade) mustSucceed(run, content string) {
	u.t.Helper()
	if p := u.runJob(run, content).Partitions; p.Succeeded != p.Total {
		u.t.Fatalf("%s: got %+v, want all succeeded", run, p)
	}
}
