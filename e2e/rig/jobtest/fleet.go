package jobtest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// Fleet is a cluster of one server.
type Fleet struct {
	*harness.Cluster
	Server *harness.Agent
}

// StartFleet starts a server that soon recreates a lost node's outputs, and n clients named w0, w1, … with two slots each. The
// lease is the default, because with a shorter one an overloaded machine loses nodes that the tests expect to keep.
func StartFleet(t *testing.T, n int) *Fleet {
	t.Helper()
	c := harness.NewCluster(t, harness.ClusterConfig{
		Servers: 1, ServerSettings: `heartbeat { outputs = "1s" }`, ClientSettings: ExecOnly + "\nslots = 2",
	})
	c.Start()
	for i := range n {
		c.Clients = append(c.Clients, c.NewClient("w"+strconv.Itoa(i)))
	}
	c.Start()
	harness.WaitFor(t, "all drivers are healthy", func() bool { // so that every client gets some of the work
		for _, node := range c.Nodes() {
			if slices.ContainsFunc(node.Drivers, func(d sheaf.NodeDriver) bool { return !d.Healthy }) {
				return false
			}
		}
		return true
	})
	return &Fleet{c, c.Servers[0]}
}

// Node returns a node as the server sees it, by name.
func (f *Fleet) Node(name string) sheaf.Node {
	f.T.Helper()
	var n sheaf.Node
	f.Server.RunJSON(&n, "node", "status", "-json", name)
	return n
}

// GatedJob is a job of n partitions that each write and print a line; partitions from held on wait for the gate.
func (f *Fleet) GatedJob(name string, n, held int, settings ...string) string {
	return Jobspec(f.T, ShellJob(name, n, fmt.Sprintf(`if [ $SHEAF_PARTITION_INDEX -ge %d ]; then %s; fi
echo "said by $SHEAF_PARTITION_INDEX"
echo "written by $SHEAF_PARTITION_INDEX" > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX`, held, WaitForFile(f.Gate())),
		strings.Join(settings, "\n")+`
  backups = false
  input "in" {
    source = "file://`+f.Shared+`"
    mount  = "/in"
  }
  output "out" {
    path = "/out"
  }
`))
}

// Gate is the file that the partitions of GatedJob wait for.
func (f *Fleet) Gate() string { return filepath.Join(f.Shared, "gate") }

// CheckResult downloads a result and compares it with the partitions' expected output.
func (f *Fleet) CheckResult(run string, n int) {
	f.T.Helper()
	out := filepath.Join(f.T.TempDir(), "result")
	f.Server.MustRun("job", "results", "-o", out, run)
	var output strings.Builder
	for i := range n {
		if got, want := harness.ReadFile(f.T, out, "outputs", "out", strconv.Itoa(i)), fmt.Sprintf("written by %d\n", i); got != want {
			f.T.Errorf("partition %d: got %q, want %q", i, got, want)
		}
		fmt.Fprintf(&output, "said by %d\n", i)
	}
	if got := harness.ReadFile(f.T, out, "stdout"); got != output.String() {
		f.T.Errorf("got stdout %q, want %q", got, output.String())
	}
}

// PartitionsOn returns the partitions whose latest execution is on a node.
func (f *Fleet) PartitionsOn(run, name string) (list []sheaf.Partition) {
	f.T.Helper()
	id := f.Node(name).ID
	for _, p := range f.Server.Partitions(run) {
		if p.Node == id {
			list = append(list, p)
		}
	}
	return list
}
