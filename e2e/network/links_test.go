package network

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLinks uses one cluster for all scenarios. Their partitions fit the slots, so that placement does not depend on the speed of nodes.
func TestLinks(t *testing.T) {
	t.Parallel()
	shared := &harness.SharedT{T: t}
	c := startCluster(shared, 1, clients, `lease = "60s"`)
	for _, s := range []struct {
		name string
		run  func(*cluster, *testing.T)
	}{
		{"long stdout", longStdout},
		{"publish", publish},
		{"reused outputs", reusedOutputs},
		{"second step", secondStep},
		{"sweep", sweep},
		{"shared upload", sharedUpload},
		{"shared result", sharedResult},
		{"shared module", sharedModule},
		{"touched file", touchedFile},
		{"two namespaces", twoNamespaces},
		{"evicted file", evictedFile},
		{"corrupt peer", corruptPeer},
		{"relayed holders", relayedHolders},
		{"unreachable holder", unreachableHolder},
		{"firewall", firewall},
	} {
		shared.Subtest(s.name, func(t *testing.T) {
			c.WaitCopies() // or they count as this scenario's traffic
			s.run(c, t)
		})
	}
}

// longStdout: at each log above 64 KiB, the server requested all later logs again.
func longStdout(c *cluster, t *testing.T) {
	dir, got := harness.RandomFiles(t, 1, 200_000), ""
	command := harness.Command{Env: c.Servers[0].Env(), Dir: harness.TempDir(t)}
	m := c.measure(func() {
		got = command.MustRun(t, "run", "-on", "cluster", "-sweep", "i=1..36", "--", ": {i}; cd "+dir+"; cat 0")
	})
	want := strings.Repeat(harness.ReadFile(t, dir, "0"), 36)
	if got != want {
		t.Errorf("stdout differs: got %d bytes, want %d", len(got), len(want))
	}
	c.checkCopies("received by the server", m.links["server-1"].In, len(want), 1, 1.6)
	c.Servers[0].MustRun("job", "delete", string(c.Runs()[0].ID)) // its copy would follow a minute later
}

// publish: the whole result passed through the node of the merge.
func publish(c *cluster, t *testing.T) {
	dir := harness.RandomFiles(t, files, fileBytes)
	// A second copy would begin before the counters are read.
	c.checkHoldersPublished("publish", dir, c.run("publish", jobtest.OneCopy, produce(dir, ""), publishToLake))
}

func (c *cluster) checkHoldersPublished(run, dir string, m traffic) {
	harness.CheckPublished(c.T, filepath.Join(c.s3.Dir, "lake", run), dir)
	c.checkCopies("sent by the busiest agent", m.maxSent, files*fileBytes, 0.1, 0.6)
	c.checkCopies("received by clients", m.received, files*fileBytes, 0, 0.35)
}

// reusedOutputs: holders store these under another run than the one that publishes them.
func reusedOutputs(c *cluster, t *testing.T) {
	dir := harness.RandomFiles(t, files, fileBytes)
	c.run("reuse", "reuse = true", produce(dir, ""))
	c.checkHoldersPublished("reused", dir, c.measure(func() {
		c.Submit("reused", job("reuse", "reuse = true", produce(dir, ""), publishToLake))
		c.WaitSuccess("reused")
	}))
	for _, p := range c.Partitions("reused") {
		if p.MadeBy == nil {
			t.Errorf("partition %d: got a new output, want it reused", p.Index)
		}
	}
}

// secondStep: partitions were placed without regard to the nodes that stored their inputs.
func secondStep(c *cluster, t *testing.T) {
	dir := harness.RandomFiles(t, files, fileBytes)
	c.run("first", produce(dir, ""))
	c.checkCopies("received by clients", c.run("second", readEach("job://first/o", "*", dir)).received, files*fileBytes, 0, 0.35)
}

// sweep: an input that exceeded the cache was downloaded again for each task.
func sweep(c *cluster, t *testing.T) {
	dir := harness.RandomFiles(t, 1, cacheBytes+1)
	m := c.run("sweep", on("1"), "split { sweep = { seed = [1, 2, 3] } }", "parallelism { constant = 1 }",
		fmt.Sprintf("input \"i\" { source = %q }\nshell = %q", c.put("lake/large/", dir, 1), compare(dir)))
	c.checkCopies("received by the client", m.links["client-1"].In, cacheBytes, 1, 1.5)
}

// checkShared checks that the clients have copied a model from each other. Alone, its holder would send five copies.
func (c *cluster) checkShared(m traffic) {
	c.checkCopies("received by clients", m.received, modelBytes, clients-2, clients+2)
	c.checkCopies("sent by the busiest agent", m.maxSent, modelBytes, 1, 3.5)
}

// sharedUpload: the holder sent a copy to every node.
func sharedUpload(c *cluster, t *testing.T) {
	dir := harness.RandomFiles(t, 1, modelBytes)
	c.checkShared(c.run("upload", readAll(c.upload(dir), dir, clients)))
}

// sharedResult is sharedUpload for a computed file, also one whose parts end within blocks.
func sharedResult(c *cluster, t *testing.T) {
	for _, parts := range []int{1, 3} {
		dir, name := harness.RandomFiles(t, 1, modelBytes), fmt.Sprint("parts-", parts)
		c.checkShared(c.run("read-"+name, readAll(c.compute(name, dir, "1", parts), dir, clients)))
	}
}

// sharedModule is sharedUpload for WebAssembly: an empty _start, and a large custom section.
func sharedModule(c *cluster, t *testing.T) {
	const code = "\x00asm\x01\x00\x00\x00\x01\x04\x01\x60\x00\x00\x03\x02\x01\x00\x07\x0a\x01\x06_start\x00\x00\x0a\x04\x01\x02\x00\x0b"
	dir := harness.RandomFiles(t, 1, modelBytes)
	section := "\x01x" + harness.ReadFile(t, dir, "0")
	harness.WriteFile(t, dir+"/m.wasm", code+string(binary.AppendUvarint([]byte{0}, uint64(len(section))))+section)
	c.checkShared(c.measure(func() {
		c.Servers[0].MustRun("job", "run", "-upload", "-memory", "9GiB", "-count", fmt.Sprint(clients), "-wasm", dir+"/m.wasm")
	}))
}

// touchedFile: nodes fetched a cached content again because its modification time had changed.
func touchedFile(c *cluster, t *testing.T) {
	dir := harness.RandomFiles(t, 1, modelBytes)
	c.run("untouched", on("1-3"), readAll(c.upload(dir), dir, 3))
	if err := os.Chtimes(dir+"/0", time.Time{}, time.Unix(1e9, 0)); err != nil {
		t.Fatal(err)
	}
	m := c.run("touched", on("1-3"), "count = 3", wholeNode, broadcast(c.upload(dir)),
		fmt.Sprintf("shell = %q", compare(dir)+"; [ $(stat -Lc %Y i/0) = 1000000000 ]"))
	c.checkCopies("received by clients", m.received, modelBytes, 0, 0.7)
}

// twoNamespaces: neither caches nor peers may reveal that another namespace has the same content.
func twoNamespaces(c *cluster, t *testing.T) {
	dir, server := harness.RandomFiles(t, 1, modelBytes), c.Servers[0]
	c.run("ours", on("2-4"), readAll(c.compute("our-model", dir, "1", 1), dir, 3))
	server.MustRun("namespace", "apply", "team")
	runInTeam := func(name string, body ...string) traffic {
		path := filepath.Join(c.Dir, name+".hcl")
		harness.WriteFile(t, path, job(name, body...))
		return c.measure(func() { server.MustRun("job", "run", "-namespace", "team", path) })
	}
	runInTeam("their-model", on("1"), `output "o" {}`, `shell = "cp `+dir+`/0 o"`)
	m := runInTeam("theirs", on("4-5"), readAll("job://their-model/o", dir, 2))
	c.checkCopies("received by a client of both", m.links["client-4"].In, modelBytes, 1, 2)
	c.checkCopies("sent by peers of the other namespace", m.links["client-2"].Out+m.links["client-3"].Out, modelBytes, 0, 0.2)
}

// evictedFile: a peer stops offering a file that its cache has deleted, so that its space is free. Others get it from the holder.
func evictedFile(c *cluster, t *testing.T) {
	c.readFromPeer("evicted", cacheBytes+1, 0, 0.05, func(peer *harness.Agent) {
		harness.WaitFor(t, "the file is evicted", func() bool { return len(largeFiles(peer, "cache", cacheBytes)) == 0 })
	})
}

// corruptPeer: the wrong blocks of a peer reach no task.
func corruptPeer(c *cluster, _ *testing.T) {
	c.readFromPeer("corrupt", modelBytes, 0.05, 2.5, func(peer *harness.Agent) { c.corrupt(peer, "cache") })
}

// readFromPeer has one client fetch a file, and two more after a change to the first. That sends a number of copies within bounds.
func (c *cluster) readFromPeer(name string, size int, minCopies, maxCopies float64, change func(peer *harness.Agent)) {
	const offerTime = 30 * time.Second
	dir := harness.RandomFiles(c.T, 1, size)
	read, start := readAll(c.compute(name, dir, "1", 1), dir, 2), time.Now()
	c.run(name+"-early", on("2"), read)
	change(c.Clients[1])
	if m := c.run(name+"-late", on("3-4"), read, "retry { attempts = 1 }"); time.Since(start) < offerTime {
		c.checkCopies("sent by the peer", m.links["client-2"].Out, size, minCopies, maxCopies)
	}
}

// relayedHolders: files must not be missing because their holder may not write the bucket, or knows another one by that name.
func relayedHolders(c *cluster, t *testing.T) {
	dir, other := harness.RandomFiles(t, files, fileBytes), s3test.Start(t, "archive")
	var diverted atomic.Pointer[harness.Agent]
	c.intercept(func(from *harness.Agent, w http.ResponseWriter, r *http.Request) bool {
		if isRequest(r, http.MethodGet, probe) { // so it is not the node of the merge
			diverted.CompareAndSwap(nil, from)
		}
		if from != diverted.Load() {
			return false
		}
		other.Forwarder().ServeHTTP(w, r)
		return true
	})
	c.run("relayed", produce(dir, ""), `publish { to = "s3://archive" }`)
	harness.CheckPublished(t, filepath.Join(c.s3.Dir, "archive", "relayed"), dir)
	if n := len(other.Objects(t, "archive/")); n > 0 || diverted.Load() == nil {
		t.Fatalf("got %d objects in the other service, want a read of the probe and no object", n)
	}
	got := c.Servers[0].MustRun("job", "explain", "relayed")
	for node, reason := range map[string]string{"client-1": "writ", diverted.Load().Name: "another bucket"} {
		if want := regexp.MustCompile("files of node " + node + " are published through .*" + reason); !want.MatchString(got) {
			t.Errorf("got %q, want a match of %q", got, want)
		}
	}
}

// unreachableHolder: a merge waited without a reason for a node that only the servers could reach.
func unreachableHolder(c *cluster, t *testing.T) {
	dir := harness.RandomFiles(t, files, fileBytes)
	holder := c.Clients[0] // cannot get the merge
	holder.Machine.Filter(harness.Inbound,
		fmt.Sprintf("ip saddr != %s tcp dport %d reject with tcp reset", c.Servers[0].Bind, holder.Ports.RPC))
	c.Submit("unreachable", job("unreachable", produce(dir, ""), `publish { to = "s3://archive" }`))
	c.waitOutput("cannot reach node client-1", "job", "explain", "unreachable")
	holder.Machine.Heal()
	c.WaitSuccess("unreachable")
	harness.CheckPublished(t, filepath.Join(c.s3.Dir, "archive", "unreachable"), dir)
}

// firewall: a client that accepted no connections ran tasks, and nobody could read their outputs.
func firewall(c *cluster, t *testing.T) {
	a, gate := c.NewClient("client-7"), filepath.Join(c.Shared, "open")
	a.Machine.Filter(harness.Inbound, fmt.Sprintf("tcp dport %d drop", a.Ports.RPC))
	a.Start()
	problem := "the servers cannot connect to it at " + a.RPCAddress()
	c.waitOutput("node client-7 is avoided: "+problem, "node", "list")
	c.Submit("firewall", job("firewall", on("17"), "count = 12", wholeNode, `shell = "until [ -e `+gate+` ]; do sleep 1; done"`))
	c.waitOutput(problem, "job", "explain", "firewall")
	id := c.Nodes()[a.Name].ID
	hasWork := func() bool {
		return slices.ContainsFunc(c.Partitions("firewall"), func(p sheaf.Partition) bool { return p.Node == id })
	}
	if hasWork() {
		t.Error("got partitions behind the firewall, want none")
	}
	a.Machine.Heal()
	harness.WaitFor(t, "the client gets work", hasWork)
	harness.WriteFile(t, gate, "")
	c.WaitSuccess("firewall")
	if got := c.Nodes()[a.Name].Avoided; got != "" {
		t.Errorf("got the client avoided because %q, want no reason", got)
	}
}
