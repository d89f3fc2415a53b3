package results

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// TestReduceOfDrivers: every driver can run a reduce, which sees the merged outputs at their paths and whose output is
// kept.
func TestReduceOfDrivers(t *testing.T) {
	t.Parallel()
	native := jobtest.BuildProgram(t, "../testdata/adder")
	program, err := os.ReadFile(native)
	if err != nil {
		t.Fatal(err)
	}
	a := harness.StartDev(t)
	for driver, config := range map[string]string{
		"wasm": `module = "` + jobtest.BuildWasm(t, "../testdata/adder") + `"`,
		"containerd": `image = "docker-archive:` + jobtest.ImageArchive(t, containerdtest.Image{Ref: "sheaf.test/adder:1",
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
func startReduce(f *jobtest.Fleet, run string) (index int) {
	f.T.Helper()
	started := filepath.Join(f.Shared, "begun-"+run)
	f.Server.MustRun("job", "run", "-detach", "-id", run,
		jobspec(f.T, reduceJob(run, 6, "echo > "+started+"; "+jobtest.WaitForFile(f.Gate()))))
	harness.WaitFor(f.T, "the reduce of "+run+" runs", func() bool {
		_, err := os.Stat(started)
		return err == nil
	})
	r := f.Server.Status(run).Reduce
	for i := range f.Clients {
		if r != nil && f.Node("w"+strconv.Itoa(i)).ID == r.Node {
			return i
		}
	}
	f.T.Fatalf("reduce of %s: got %+v, want it on a client", run, r)
	return 0
}

// finishReduce opens the gate, and checks that the run's result is complete and was produced once.
func finishReduce(f *jobtest.Fleet, run string) *sheaf.Partition {
	f.T.Helper()
	write(f.T, f.Gate(), "")
	f.Server.MustRun("job", "wait", run)
	out := filepath.Join(f.T.TempDir(), run)
	f.Server.MustRun("job", "results", "-o", out, run)
	if got := read(f.T, out, "outputs", "total", "sum"); got != "15\n" {
		f.T.Errorf("%s: got sum %q, want 15", run, got)
	}
	if got := f.Server.MustRun("job", "logs", "-reduce", run); strings.Count(got, "reduced 0 of 1") != 1 {
		f.T.Errorf("reduce of %s: got log %q, want one execution", run, got)
	}
	if err := os.Remove(f.Gate()); err != nil {
		f.T.Fatal(err)
	}
	r := f.Server.Status(run).Reduce
	if r == nil || r.State != sheaf.PartitionSucceeded || r.Failures != 0 {
		f.T.Fatalf("reduce of %s: got %+v, want a success without failures", run, r)
	}
	return r
}

// TestReduceThroughFaults: during a reduce, its node is drained, its agent is killed and restarted, or its node is lost permanently with
// its outputs. Each time, the reduce runs again without counting as a failure, exactly one result is kept, and another job can read it.
func TestReduceThroughFaults(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	name := func(i int) string { return "w" + strconv.Itoa(i) }

	index := startReduce(f, "drained")
	f.Server.MustRun("node", "drain", "-force", name(index))
	if r := finishReduce(f, "drained"); r.Node == f.Node(name(index)).ID || r.Attempt < 2 {
		t.Errorf("after the drain: got %+v, want a later attempt on another node", r)
	}
	f.Server.MustRun("node", "drain", "-cancel", name(index))

	index = startReduce(f, "restarted")
	f.Clients[index].Kill()
	f.Clients[index].Start()
	// A slow restart counts as a lost node. The attempts then start over, with the inputs gathered again.
	if r := finishReduce(f, "restarted"); r.Attempt < 2 {
		t.Errorf("after the restart: got %+v, want a later attempt", r)
	}

	index = startReduce(f, "lost")
	f.Clients[index].Kill()
	harness.WaitFor(t, name(index)+" is down", func() bool { return f.Node(name(index)).Status == sheaf.NodeDown })
	if r := finishReduce(f, "lost"); r.Node == f.Node(name(index)).ID || r.Attempt < 2 {
		t.Errorf("after the node's loss: got %+v, want a later attempt on another node", r)
	}
	next := func(id string) {
		t.Helper()
		f.Server.MustRun("job", "run", "-q", "-id", id, jobspec(t, jobtest.ShellJob("next", 1, "cat $SHEAF_INPUT_SUM/sum", `
  input "sum" {
    source = "job://lost/total"
    mount  = "/sum"
  }`)))
		if got := f.Server.MustRun("job", "logs", id); !strings.HasSuffix(got, " 15\n") {
			t.Errorf("%s: got log %q, want the sum 15", id, got)
		}
	}
	next("next")
	f.Clients[index].Start()
	harness.WaitFor(t, name(index)+" is back", func() bool { return f.Node(name(index)).Status == sheaf.NodeReady })
	for _, run := range []string{"drained", "restarted", "lost"} {
		harness.WaitFor(t, "one output of the reduce of "+run+" is kept", func() bool {
			attempts := map[string]bool{} // both clients may have a copy
			for _, a := range f.Clients {
				kept, err := filepath.Glob(filepath.Join(a.DataDir, "client", "store", "runs", run, "out", "6.*"))
				if err != nil {
					t.Fatal(err)
				}
				for _, path := range kept {
					attempts[filepath.Base(path)] = true
				}
			}
			return len(attempts) == 1
		})
	}
}
