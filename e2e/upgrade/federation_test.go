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
	"github.com/sheaf-run/agent/e2e/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// The names of two clusters in their federation: the upgraded one, which is authoritative, and another one.
const (
	upgraded = "eu"
	distant  = "us"
)

// joinFederation connects the upgraded cluster to another one while it works, and runs a job in both. old lists runs of
// the earlier release.
func (u *campaign) joinFederation(old []finished) {
	u.t.Helper()
	began := time.Now()
	far := newCluster(u.t, u.from, harness.ClusterConfig{Servers: 1, NamePrefix: "far-"})
	s := far.Servers[0]
	s.Body += far.ClientBlock()
	federate(u.t, u.cluster, far)
	s.Spawn()
	u.refusedByFormer(u.Servers[0]) // which restarts it
	for _, a := range u.Servers[1:] {
		u.restart(a, harness.Binary)
	}
	far.WaitReady()
	for _, a := range append(u.Servers[:len(u.Servers):len(u.Servers)], s) {
		harness.WaitFor(u.t, a.Name+" reaches both regions", func() bool {
			list, err := harness.Probe(a.API.RegionStatus)
			return err == nil && len(list) == 2 && list[0].Reachable && list[1].Reachable
		})
	}
	far.SetToken(harness.Query(u.Cluster, "create a global token", func(ctx context.Context, a *harness.Agent) (api.NewToken, error) {
		return a.API.CreateToken(ctx, api.TokenRequest{Name: "root", Type: sheaf.TokenManagement, Global: true})
	}).Secret)
	harness.WaitFor(u.t, distant+" knows the global token", func() bool {
		_, err := harness.Probe(s.API.AutopilotState)
		return err == nil
	})
	u.t.Logf("the regions were connected after %s", time.Since(began).Round(time.Millisecond))
	var reading sync.WaitGroup
	defer reading.Wait()
	reading.Go(func() { u.readFrom(far, old) })
	u.runInBoth(far)
	u.t.Logf("runs of both regions had ended after %s", time.Since(began).Round(time.Millisecond))
	for _, a := range u.Clients {
		u.asks(a, far)
	}
}

// asks checks that a client's agent gives access to the other region, also if it is of the earlier release.
func (u *campaign) asks(a *harness.Agent, far *cluster) {
	u.t.Helper()
	nodes, err := harness.ReadNodes(a.NewClient(api.Config{Token: far.Token, Region: distant}))
	if err != nil || len(nodes) != 1 || nodes[0].Name != far.Servers[0].Name {
		u.t.Errorf("%s shows these nodes of region %s: %+v, %v", a.Name, distant, nodes, err)
	}
}

// federate gives the servers of both clusters the federation block.
func federate(t *testing.T, c, far *cluster) {
	t.Helper()
	authorities, join := "", []string{}
	for _, x := range []*cluster{c, far} {
		authorities += harness.ReadFile(t, x.Config.Keys.CACert)
		for _, s := range x.Servers {
			s.Ports.Federation = harness.FreePort(t)
			join = append(join, strconv.Quote(s.FederationAddress()))
		}
	}
	ca, key := filepath.Join(far.Dir, "regions.pem"), far.Config.Keys.Generate("gossip", "federation.key")
	harness.WriteFile(t, ca, authorities)
	for name, x := range map[string]*cluster{upgraded: c, distant: far} {
		for _, s := range x.Servers {
			s.Body += fmt.Sprintf(`
federation {
  name          = %q
  join          = [%s]
  authoritative = %q
  ca            = %q
  key_file      = %q
}
`, name, strings.Join(join, ", "), upgraded, ca, key)
		}
	}
}

// readFrom checks that results of the earlier release can be read through the other region: one of each kind, or all in
// the long form.
func (u *campaign) readFrom(far *cluster, old []finished) {
	u.t.Helper()
	seen := map[int]bool{}
	for _, d := range old {
		if seen[d.kind] && !harness.Long {
			continue
		}
		seen[d.kind] = true
		u.same(d.run, d.kind, func(run string) (map[string]string, error) {
			return far.download(harness.Binary, run, "-region", upgraded)
		})
	}
	if len(seen) != len(kinds) {
		u.t.Errorf("the earlier release ended runs of %d kinds", len(seen))
	}
}

// filesEach is the number of files that each region reads in a run over both.
const filesEach = 6

// both reads files of two regions. Each partition writes its number, its node and its file.
const both = `job "both" {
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
      args    = ["-c", "echo $SHEAF_PARTITION_INDEX ${node.name} $(cat $(find -L $SHEAF_INPUT_NEAR $SHEAF_INPUT_FAR -type f)) >$SHEAF_OUTPUT_BOOK/book"]
    }
  }
  output "book" {
    path  = "/book"
    merge = "concat"
  }
}`

// again reads the result of a run over two regions.
const again = `job "again" {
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

// runInBoth runs a job over both regions, and another that reads its result. Clients of the first release get no work
// of either.
func (u *campaign) runInBoth(far *cluster) {
	u.t.Helper()
	var want []string
	dirs := map[string]string{}
	for name, shared := range map[string]string{upgraded: u.Shared, distant: far.Shared} {
		dirs[name] = filepath.Join(shared, "both")
		if err := os.Mkdir(dirs[name], 0o755); err != nil {
			u.t.Fatal(err)
		}
		for i := range filesEach {
			text := fmt.Sprintf("%s-%d", name, i)
			harness.WriteFile(u.t, filepath.Join(dirs[name], text), text+"\n")
			want = append(want, text)
		}
	}
	u.succeeds("both", fmt.Sprintf(both, dirs[upgraded], dirs[distant]))
	got, err := far.download(harness.Binary, "both", "-region", upgraded)
	if err != nil {
		u.t.Fatal(err)
	}
	var texts []string
	for i, line := range strings.Split(strings.TrimSpace(got["book/book"]), "\n") {
		var index int
		var node, text string
		if _, err := fmt.Sscan(line, &index, &node, &text); err != nil || index != i {
			u.t.Errorf("line %d of the merged result is %q (%v)", i, line, err)
		}
		if strings.HasPrefix(text, distant) != (node == far.Servers[0].Name) {
			u.t.Errorf("%s read the file %s", node, text)
		}
		u.supports(node)
		texts = append(texts, text)
	}
	slices.Sort(texts)
	slices.Sort(want)
	if !slices.Equal(texts, want) {
		u.t.Errorf("the merged result has the files %q, want %q", texts, want)
	}

	u.succeeds("again", again)
	if got, err = u.cluster.download(harness.Binary, "again"); err != nil {
		u.t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(got["lines/lines"]), "\n")
	for _, line := range lines {
		node, n, _ := strings.Cut(line, " ")
		if n != fmt.Sprint(2*filesEach) {
			u.t.Errorf("%s counts %q lines in the merged result", node, n)
		}
		u.supports(node)
	}
	if len(lines) != 4 {
		u.t.Errorf("the run that reads the merged result wrote %q", lines)
	}
}

// supports checks that a client is not of the first release.
func (u *campaign) supports(node string) {
	u.t.Helper()
	for _, a := range u.Clients {
		if a.Name == node && a.Binary != harness.Binary && u.from.level < level.Regions {
			u.t.Errorf("%s is of the first release, and got work of a run over two regions", node)
		}
	}
}

// succeeds submits a run and waits until it has succeeded.
func (u *campaign) succeeds(run, text string) {
	u.t.Helper()
	if p := u.finish(run, text).Partitions; p.Succeeded != p.Total {
		u.t.Fatalf("%s: got %+v, want all succeeded", run, p)
	}
}
