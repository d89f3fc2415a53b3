package network

import (
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, OwnNetwork: true, Tools: []string{"tc"}, ProbeTimeout: 5 * time.Second}.Main(m)
}

const (
	clients    = 6       // of TestLinks
	linkRate   = 4 << 20 // bytes a second: the links set the pace, even if the CPUs are busy
	cacheBytes = 5 << 20
	modelBytes = 2 << 20 // of a file that all tasks read
	fileBytes  = 300_000 // of a file that one task reads or writes
	files      = 2 * clients
	wrongInput = 42 // the exit code of a task that has read a wrong byte
)

// clientSettings leave space for eight ordinary tasks, or for one with wholeNode.
const clientSettings = `
drivers = ["exec", "wasm"]
cache   = "%dMiB"
resources {
  cpu    = 800
  memory = "16GiB"
  disk   = "16GiB"
  pids   = 10000
}`

// wholeNode spreads a job's tasks over all nodes, although the scheduler prefers those with a warm cache.
const wholeNode = "task \"t\" {\nresources { cpu = 800 }\n}"

// cluster has a link for each agent, and the buckets "lake" and "archive". client-1 may not write the latter.
type cluster struct {
	*harness.Cluster
	s3          *s3test.Service
	interceptor atomic.Pointer[interceptor]
}

// interceptor sees a client's request for a bucket first, and reports whether it has handled it.
type interceptor func(from *harness.Agent, w http.ResponseWriter, r *http.Request) bool

func startCluster(t testing.TB, servers, clients int, heartbeat string) *cluster {
	network := harness.NewNetwork(t, harness.NextSubnet())
	c := &cluster{s3: s3test.Start(t, "lake", "archive")}
	forwarder := c.s3.Forwarder()
	access := s3test.ClientBlock(t, network.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i := slices.IndexFunc(c.Clients, func(a *harness.Agent) bool { return strings.HasPrefix(r.RemoteAddr, a.Bind+":") })
		if intercept := c.interceptor.Load(); intercept == nil || !(*intercept)(c.Clients[i], w, r) {
			forwarder.ServeHTTP(w, r)
		}
	})))
	c.Cluster = harness.NewCluster(t, harness.ClusterConfig{
		Servers: servers, Clients: clients, TLS: true, ACL: true, Network: network, ServerSettings: "heartbeat {\n" + heartbeat + "\n}",
		ClientSettings: fmt.Sprintf(clientSettings, cacheBytes>>20) + access,
	})
	restricted := strings.Replace(access, "*", "lake", 1) + strings.NewReplacer("*", "archive", "writable", "# writable").Replace(access)
	c.Clients[0].Body = strings.Replace(c.Clients[0].Body, access, restricted, 1)
	c.capLinks(linkRate)
	c.Start()
	return c
}

func (c *cluster) capLinks(rate int) {
	for _, a := range c.Clients {
		a.Machine.Cap(rate)
	}
}

// intercept sets the interceptor until the subtest ends.
func (c *cluster) intercept(f interceptor) {
	c.interceptor.Store(&f)
	c.T.Cleanup(func() { c.interceptor.Store(nil) })
}

// traffic is the bytes on the links during an action.
type traffic struct {
	links    map[string]harness.Traffic
	received int // by all clients together
	maxSent  int // by any agent
}

func (c *cluster) measure(action func()) traffic {
	before := c.Config.Network.Traffic()
	action()
	after, m := c.Config.Network.Traffic(), traffic{links: map[string]harness.Traffic{}}
	for _, a := range c.All() {
		link := harness.Traffic{In: after[a.Name].In - before[a.Name].In, Out: after[a.Name].Out - before[a.Name].Out}
		m.links[a.Name], m.maxSent = link, max(m.maxSent, link.Out)
		if slices.Contains(c.Clients, a) {
			m.received += link.In
		}
	}
	c.T.Logf("bytes in and out: %v", m.links)
	return m
}

// checkCopies checks that a number of bytes is between low and high times a size.
func (c *cluster) checkCopies(desc string, bytes, size int, low, high float64) {
	c.T.Helper()
	got, report := float64(bytes)/float64(size), c.T.Logf
	if got < low || got > high {
		report = c.T.Errorf
	}
	report("%s: got %.2f copies, want %v to %v", desc, got, low, high)
}

// job returns a jobspec that fails as soon as a task has read a wrong byte.
func job(name string, body ...string) string {
	return fmt.Sprintf("job %q {\n%s\nfailure {\non_exit {\ncodes = [%d]\naction = \"fail_job\"\n}\n}\n}",
		name, strings.Join(body, "\n"), wrongInput)
}

// run runs a job that must succeed.
func (c *cluster) run(name string, body ...string) traffic {
	c.T.Helper()
	return c.measure(func() {
		c.Submit(name, job(name, body...))
		c.WaitSuccess(name)
	})
}

const publishToLake = `publish { to = "s3://lake" }`

// on restricts a job to some clients, as in "1" or "2-4".
func on(numbers string) string {
	return fmt.Sprintf("constraint {\nattribute = \"${node.name}\"\noperator = \"regexp\"\nvalue = \"client-[%s]\"\n}", numbers)
}

// produce is the body of a job whose output "o" is a copy of dir. Neighboring files come from different nodes. Tasks first run a script.
func produce(dir, script string) string {
	return fmt.Sprintf("count = %[1]d\noutput \"o\" {}\nshell = \"%s\\ncp %s/$((SHEAF_PARTITION_INDEX * 5 %% %[1]d)) o\"",
		files, script, dir)
}

// compare is a script that compares the files of the input "i" with their originals.
func compare(dir string) string {
	return fmt.Sprintf("for f in i/*; do cmp $f %s/$${f#i/} || exit %d; done", dir, wrongInput)
}

func broadcast(source string) string {
	return fmt.Sprintf("input \"i\" {\nsource = %q\nbroadcast = true\n}", source)
}

// readAll is the body of a job that compares a source with dir on several nodes.
func readAll(source, dir string, nodes int) string {
	return fmt.Sprintf("count = %d\n%s\n%s\nshell = %q", nodes, wholeNode, broadcast(source), compare(dir))
}

// readEach is the body of a job whose tasks each compare one file of a source with dir.
func readEach(source, glob, dir string) string {
	return fmt.Sprintf("input \"i\" { source = %q }\nsplit { glob = %q }\nshell = %q", source, glob, compare(dir))
}

// upload uploads a directory, and returns its URL.
func (c *cluster) upload(dir string, flags ...string) string {
	url := strings.TrimSpace(c.Servers[0].MustRun(append([]string{"input", "upload", dir}, flags...)...))
	c.WaitCopies()
	return url
}

// compute stores the only file of dir on some clients, as a result in parts, and returns its URL.
func (c *cluster) compute(name, dir, holders string, parts int) string {
	c.run(name, on(holders), jobtest.OneCopy, `output "o" { merge = "concat" }`,
		fmt.Sprintf("count = %[1]d\nshell = \"split -n $((SHEAF_PARTITION_INDEX + 1))/%[1]d %s/0 > o/0\"", parts, dir))
	return "job://" + name + "/o"
}

// put copies files to a bucket, and returns their URL.
func (c *cluster) put(prefix, dir string, count int) string {
	for i := range count {
		c.s3.Put(c.T, fmt.Sprint(prefix, i), harness.ReadFile(c.T, dir, fmt.Sprint(i)))
	}
	return "s3://" + prefix
}

// waitOutput repeats a command until it prints a string.
func (c *cluster) waitOutput(want string, args ...string) {
	c.T.Helper()
	var r harness.Result
	isPrinted := func() bool { r = c.Servers[0].Run(args...); return strings.Contains(r.Stdout+r.Stderr, want) }
	if !harness.Eventually(harness.Timeout, isPrinted) {
		c.T.Fatalf("agent %s: got %q, want it to contain %q", args, r.Stdout+r.Stderr, want)
	}
}

// largeFiles lists the files of at least a size below a directory of a client.
func largeFiles(a *harness.Agent, dir string, size int64) (paths []string) {
	filepath.Walk(filepath.Join(a.DataDir, "client", dir), func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Size() >= size {
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

// corrupt overwrites bytes throughout the large files below a directory of a client.
func (c *cluster) corrupt(a *harness.Agent, dir string) {
	var paths []string
	harness.WaitFor(c.T, a.Name+" has files in "+dir, func() bool { paths = largeFiles(a, dir, fileBytes); return len(paths) > 0 })
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil { // evicted meanwhile
			continue
		}
		info, _ := f.Stat()
		for offset := info.Size() - 1000; offset > 0; offset -= 8000 {
			f.WriteAt([]byte("corrupt"), offset)
		}
		f.Close()
	}
}
