package stored

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

var recordCluster = flag.String("record-cluster", "", "first write the archive and the snapshot of a cluster, given as `VERSION=BINARY`")

const clustersDir = "testdata/clusters"

// recordingAddress is one on which no test listens. The agents in an archive remember each other's ports, which other tests may have now.
const recordingAddress = "127.0.10.1"

const samplesPipeline = `job "trim" {
  reuse = true
  input "reads" {
    source = "reads"
    files  = ["${row.r1}", "${row.r2}"]
  }
  split { rows = "samples.csv" }
  shell = "cut -c 3- reads/${row.r1} reads/${row.r2} > clean/reads.txt"
  output "clean" { intermediate = true }
}

job "count" {
  reuse = true
  input "clean" { source = "job://trim/clean" }
  split { from = "clean" }
  shell = "echo ${row.sample} $(tr -cd GC < clean/reads.txt | wc -c) > gc/${row.sample}.txt"
  output "gc" {}
}

job "summary" {
  reuse = true
  input "gc" { source = "job://count/gc" }
  shell = "cat gc/* > report/all.txt"
  output "report" {}
}`

// samplesProject is the user's directory. Its pipeline uploads the reads.
var samplesProject = map[string]string{
	"pipeline.hcl": samplesPipeline, "samples.csv": "sample,r1,r2\nliver,a1,a2\nlung,b1,b2\n",
	"reads/a1": "NNGATC\n", "reads/a2": "NNGGCA\n", "reads/b1": "NNATTA\n", "reads/b2": "NNTACA\n",
}

// samplesResults has the outputs of each job of samplesPipeline, apart from the intermediate one.
var samplesResults = map[string]map[string]string{
	"count":   {"gc/liver.txt": "liver 5\n", "gc/lung.txt": "lung 1\n"},
	"summary": {"report/all.txt": "liver 5\nlung 1\n"},
}

// uploadJob reads an upload by its URL.
const uploadJob = `job "notes" {
  input "in" { source = %q }
  shell = "cp in/notes out/"
  output "out" {}
}`

// uploadContent is not valid UTF-8. uploadFile, at the top of an archive, has the upload's URL.
const (
	uploadContent = "notes\x00\xff\r\n"
	uploadFile    = "upload-url"
)

// newCluster returns a server and two clients, whose data directories are in one directory.
func newCluster(t *testing.T, dir, bind string) *harness.Cluster {
	newMember := func(name, body string, join ...string) *harness.Agent {
		return harness.NewAgent(t, harness.Config{Name: name, DataDir: filepath.Join(dir, name), Bind: bind, Join: join, Body: body})
	}
	server := newMember("server", harness.ServerBlock(keepRuns))
	c := &harness.Cluster{T: t, Servers: []*harness.Agent{server}}
	for _, name := range []string{"client-1", "client-2"} {
		c.Clients = append(c.Clients, newMember(name, harness.ClientBlock(execOnly, "slots = 1"), server.GossipAddress()))
	}
	return c
}

// writeCluster records the data directories of a release that was killed, and then a snapshot. So the server has only a log to replay.
func writeCluster(t *testing.T, version, binary string) {
	dir := harness.TempDir(t)
	c := newCluster(t, dir, recordingAddress)
	for _, a := range c.All() {
		a.Binary = binary
	}
	c.Start()
	server := c.Servers[0]
	cli := harness.Command{Binary: binary, Env: server.Env(), Dir: harness.TempDir(t)}
	runSamples(t, cli)
	startChain(t, server, cli)
	harness.WriteFile(t, filepath.Join(cli.Dir, "upload", "notes"), uploadContent)
	url := strings.TrimSpace(cli.MustRun(t, "input", "upload", "upload"))
	harness.WriteFile(t, filepath.Join(dir, uploadFile), url)
	cli.MustRun(t, "job", "run", "-id", "notes", writeJob(t, fmt.Sprintf(uploadJob, url))) // which keeps the upload
	c.WaitCopies()
	for _, a := range c.All() {
		a.Kill()
	}
	name := filepath.Join(clustersDir, version)
	pack(t, name+".tar.gz", dir)
	c.Start()
	cli.Dir = ""
	cli.MustRun(t, "operator", "snapshot", "save", name+".snap")
	for _, a := range c.All() {
		a.Stop() // a copy of its directory does not start while it runs
	}
}

// TestStoredClustersContinue opens the directories of a cluster, with the state in its log or with that of its saved snapshot. Either
// client alone has the results, all has two copies, the pipeline repeats no work, and the standing jobs continue.
func TestStoredClustersContinue(t *testing.T) {
	if version, binary, ok := strings.Cut(*recordCluster, "="); ok {
		writeCluster(t, version, binary)
	}
	eachArchive(t, clustersDir, func(t *testing.T, archive string) {
		dir := harness.TempDir(t)
		if err := unpack(archive, dir); err != nil {
			t.Fatal(err)
		}
		c, url := newCluster(t, dir, ""), harness.ReadFile(t, dir, uploadFile)
		server := c.Servers[0]
		c.Start()
		waitForClients(t, c)
		stored := c.Runs()
		checkCluster(t, c, stored)

		server.MustRun("operator", "snapshot", "restore", strings.TrimSuffix(archive, ".tar.gz")+".snap")
		waitForClients(t, c)
		for _, a := range c.Clients {
			a.Stop()
			checkClusterResults(t, server, stored)
			a.Start()
			waitForClients(t, c)
		}
		checkCluster(t, c, stored)
		server.MustRun("job", "run", "-id", "notes-again", writeJob(t, fmt.Sprintf(uploadJob, url)))
		checkOutputs(t, server, "notes-again", map[string]string{"out/notes": uploadContent})
	})
}

// checkCluster checks the release's runs, runs the pipeline again, and finishes the chain.
func checkCluster(t *testing.T, c *harness.Cluster, stored []sheaf.RunStub) {
	t.Helper()
	server := c.Servers[0]
	for _, r := range stored {
		checkTwoCopies(t, c, string(r.ID))
	}
	c.WaitCopies()
	checkClusterResults(t, server, stored)

	runSamples(t, harness.Command{Env: server.Env(), Dir: harness.TempDir(t)})
	reused := map[string]int{}
	for _, r := range c.Runs() {
		if !slices.ContainsFunc(stored, func(old sheaf.RunStub) bool { return old.ID == r.ID }) {
			reused[r.Name] = r.Partitions.Reused
		}
	}
	if want := map[string]int{"trim": 2, "count": 2, "summary": 1}; !maps.Equal(reused, want) {
		t.Errorf("got the reused partitions %v, want all: %v", reused, want)
	}
	checkOutputs(t, server, "summary", samplesResults["summary"])

	checkChain(t, server, 2)
	finishChain(t, server)
}

// runSamples writes samplesProject to the directory of a command line, and runs it.
func runSamples(t *testing.T, cli harness.Command) {
	t.Helper()
	for name, content := range samplesProject {
		harness.WriteFile(t, filepath.Join(cli.Dir, name), content)
	}
	cli.MustRun(t, "job", "run", "-upload", "pipeline.hcl")
}

// waitForClients is waitForClient for a cluster. It also waits for the level.
func waitForClients(t *testing.T, c *harness.Cluster) {
	t.Helper()
	harness.WaitFor(t, "the clients have registered their addresses", func() bool {
		nodes := c.Nodes()
		isMissing := func(a *harness.Agent) bool {
			return nodes[a.Name].Address != a.RPCAddress() || nodes[a.Name].Status != sheaf.NodeReady
		}
		return !slices.ContainsFunc(c.Clients, isMissing)
	})
	waitForLevel(t, c.Servers[0], level.Newest)
	first := c.Runs()[0].ID
	harness.WaitFor(t, "the leader reaches the clients", func() bool {
		s, err := harness.Probe(func(ctx context.Context) (sheaf.RunSummary, error) {
			s, _, err := c.Servers[0].API.Summary(ctx, string(first), api.Read{Params: map[string][]string{"gaps": {"true"}}})
			return s, err
		})
		return err == nil && s.GapsUnknown == ""
	})
}

func checkTwoCopies(t *testing.T, c *harness.Cluster, runs ...string) {
	t.Helper()
	for _, run := range runs {
		for _, p := range c.Partitions(run) {
			if p.Node == "" || p.Copy == "" || p.Node == p.Copy {
				t.Errorf("%s/%d: got the holders %q and %q, want two", run, p.Index, p.Node, p.Copy)
			}
		}
	}
}

// checkClusterResults checks the results of the release's runs, apart from those of the chain.
func checkClusterResults(t *testing.T, a *harness.Agent, stored []sheaf.RunStub) {
	t.Helper()
	checkOutputs(t, a, "notes", map[string]string{"out/notes": uploadContent})
	for job, want := range samplesResults {
		i := slices.IndexFunc(stored, func(r sheaf.RunStub) bool { return r.Name == job })
		if i < 0 {
			t.Fatalf("got the runs %+v, want one of %s", stored, job)
		}
		checkOutputs(t, a, string(stored[i].ID), want)
	}
}

// checkOutputs downloads a result, and compares all files of its outputs.
func checkOutputs(t *testing.T, a *harness.Agent, run string, want map[string]string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "result")
	a.MustRun("job", "results", "-o", out, run)
	got := map[string]string{}
	err := fs.WalkDir(os.DirFS(filepath.Join(out, "outputs")), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			got[path] = harness.ReadFile(t, out, "outputs", path)
		}
		return err
	})
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("%s: got the files %q, %v, want %q", run, got, err, want)
	}
}
