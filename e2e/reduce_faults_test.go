package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// TestReduceOfDrivers: every driver can run a reduce, which sees the merged outputs at their paths and whose output is
// kept.
func TestReduceOfDrivers(t *testing.T) {
	t.Parallel()
	native := buildProgram(t, "./testdata/adder")
	program, err := os.ReadFile(native)
	if err != nil {
		t.Fatal(err)
	}
	a := harness.StartDev(t)
	for driver, config := range map[string]string{
		"wasm": `module = "` + buildWasm(t, "./testdata/adder") + `"`,
		"containerd": `image = "docker-archive:` + imageArchive(t, containerdtest.Image{Ref: "sheaf.test/adder:1",
			Files: map[string][]byte{"bin/adder": program}, Entrypoint: []string{"/bin/adder"}}) + `"`,
	} {
		out := filepath.Join(t.TempDir(), driver)
		a.MustRun("job", "run", "-id", driver, "-o", out, jobspec(t, fmt.Sprintf(`
job "adder" {
  count = 5
  task "number" {
    driver = %[1]q
    config {
      %[2]s
    }
  }
  output "all" {
    path  = "/all"
    merge = "concat"
  }
  reduce "sum" {
    task "add" {
      driver = %[1]q
      config {
        %[2]s
      }
    }
    output "total" {
      path = "/total"
    }
  }
}`, driver, config)))
		if got := read(t, out, "outputs", "total", "sum"); got != "10" {
			t.Errorf("%s: got sum %q, want 10", driver, got)
		}
		if got := a.MustRun("job", "logs", "-reduce", driver); !strings.Contains(got, "added up 5") {
			t.Errorf("%s: got log %q, want 5 numbers added", driver, got)
		}
	}
}

// startReduce submits a job of six partitions and waits until its reduce runs and waits for the gate. It returns the index
// of the client that runs it.
func (f *fleet) startReduce(run string) (index int) {
	f.T.Helper()
	started := filepath.Join(f.Shared, "begun-"+run)
	f.server.MustRun("job", "run", "-detach", "-id", run, jobspec(f.T, reduceJob(run, 6, "echo > "+started+"; "+waitForFile(f.gate()))))
	harness.WaitFor(f.T, "the reduce of "+run+" runs", func() bool {
		_, err := os.Stat(started)
		return err == nil
	})
	r := f.server.Status(run).Reduce
	for i := range f.Clients {
		if r != nil && f.node("w"+strconv.Itoa(i)).ID == r.Node {
			return i
		}
	}
	f.T.Fatalf("reduce of %s: got %+v, want it on a client", run, r)
	return 0
}

// finishReduce opens the gate, and checks that the run's result is complete and was produced once.
func (f *fleet) finishReduce(run string) *sheaf.Partition {
	f.T.Helper()
	write(f.T, f.gate(), "")
	f.server.MustRun("job", "wait", run)
	out := filepath.Join(f.T.TempDir(), run)
	f.server.MustRun("job", "results", "-o", out, run)
	if got := read(f.T, out, "outputs", "total", "sum"); got != "15\n" {
		f.T.Errorf("%s: got sum %q, want 15", run, got)
	}
	if got := f.server.MustRun("job", "logs", "-reduce", run); strings.Count(got, "reduced 0 of 1") != 1 {
		f.T.Errorf("reduce of %s: got log %q, want one execution", run, got)
	}
	if err := os.Remove(f.gate()); err != nil {
		f.T.Fatal(err)
	}
	r := f.server.Status(run).Reduce
	if r == nil || r.State != sheaf.PartitionSucceeded || r.Failures != 0 {
		f.T.Fatalf("reduce of %s: got %+v, want a success without failures", run, r)
	}
	return r
}

// TestReduceThroughFaults: during a reduce, its node is drained, its agent is killed and restarted, or its node is lost permanently with
// its outputs. Each time, the reduce runs again without counting as a failure, exactly one result is kept, and another job can read it.
func TestReduceThroughFaults(t *testing.T) {
	t.Parallel()
	f := startFleet(t, 2)
	name := func(i int) string { return "w" + strconv.Itoa(i) }

	index := f.startReduce("drained")
	f.server.MustRun("node", "drain", "-force", name(index))
	if r := f.finishReduce("drained"); r.Node == f.node(name(index)).ID || r.Attempt < 2 {
		t.Errorf("after the drain: got %+v, want a later attempt on another node", r)
	}
	f.server.MustRun("node", "drain", "-cancel", name(index))

	index = f.startReduce("restarted")
	f.Clients[index].Kill()
	f.Clients[index].Start()
	// A slow restart counts as a lost node. The attempts then start over, with the inputs gathered again.
	if r := f.finishReduce("restarted"); r.Attempt < 2 {
		t.Errorf("after the restart: got %+v, want a later attempt", r)
	}

	index = f.startReduce("lost")
	f.Clients[index].Kill()
	harness.WaitFor(t, name(index)+" is down", func() bool { return f.node(name(index)).Status == sheaf.NodeDown })
	if r := f.finishReduce("lost"); r.Node == f.node(name(index)).ID || r.Attempt < 2 {
		t.Errorf("after the node's loss: got %+v, want a later attempt on another node", r)
	}
	next := func(id string) {
		t.Helper()
		f.server.MustRun("job", "run", "-q", "-id", id, jobspec(t, shellJob("next", 1, "cat $SHEAF_INPUT_SUM/sum", `
  input "sum" {
    source = "job://lost/total"
    mount  = "/sum"
  }`)))
		if got := f.server.MustRun("job", "logs", id); !strings.HasSuffix(got, " 15\n") {
			t.Errorf("%s: got log %q, want the sum 15", id, got)
		}
	}
	next("next")
	f.Clients[index].Start()
	harness.WaitFor(t, name(index)+" is back", func() bool { return f.node(name(index)).Status == sheaf.NodeReady })
	for _, run := range []string{"drained", "restarted", "lost"} {
		harness.WaitFor(t, "one output of the reduce of "+run+" is kept", func() bool {
			n := 0
			for _, a := range f.Clients {
				kept, err := filepath.Glob(filepath.Join(a.DataDir, "client", "store", "runs", run, "out", "6.*"))
				if err != nil {
					t.Fatal(err)
				}
				n += len(kept)
			}
			return n == 1
		})
	}
}
