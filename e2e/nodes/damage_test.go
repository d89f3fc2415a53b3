package nodes

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// damagedPipeline passes each file of DIR through a stage, a reduce, a glob and a merge. Its tasks wait for the files in GATES, so that
// damage comes before the reads. Their parallelism leaves a slot on each client for the jobs that they wait for.
const damagedPipeline = `
job "first" {
  count = SAMPLES
  shell = "cp DIR/${partition.index} out"
  retry { attempts = 1 }
  output "out" {}
}
job "second" {
  input "in" { source = "job://first/out" }
  split { from = "in" }
  parallelism { constant = 3 }
  shell = <<-END
    until [ -e GATES/second ]; do sleep 0.05; done
    until [ ! -e in/LAST ] || [ -e GATES/reduce ]; do sleep 0.05; done
    sleep 0.05; cp in/* out
  END
  retry { attempts = 1 }
  output "out" {}
  reduce "copy" {
    shell = "cp out/* reduced"
    output "reduced" {}
  }
}
job "third" {
  input "in" { source = "job://second/out" }
  split { glob = "*" }
  parallelism { constant = 3 }
  shell = "until [ -e GATES/third ]; do sleep 0.05; done; sleep 0.05; cp ${item.path} out"
  retry { attempts = 1 }
  output "out" {}
}`

// TestDamageAndRestarts: neither a damaged copy nor a leader's restart uses up the only attempt of a sample.
func TestDamageAndRestarts(t *testing.T) {
	t.Parallel()
	for seed := range harness.Scale[uint64](1, 8) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			c := &damageCampaign{t: t, random: seeded.Rand(seed, 0), samples: harness.Scale(24, 60), gates: harness.TempDir(t)}
			c.Cluster = harness.StartCluster(t, harness.ClusterConfig{Servers: []int{1, 3}[seed%2], Clients: 3,
				ClientSettings: jobtest.ExecOnly + "\nslots = 4"})
			c.dir = harness.RandomFiles(t, c.samples, []int{50 << 10, 100, 3 << 20}[seed%3])
			c.run()
		})
	}
}

type damageCampaign struct {
	*harness.Cluster
	t          *testing.T
	random     *rand.Rand
	samples    int
	dir, gates string
	ended      chan harness.Result
	damaged    []damagedFile
}

type damagedFile struct {
	run, path, original string
	partition           sheaf.Partition
	holder              *harness.Agent
}

func (c *damageCampaign) run() {
	t, result := c.t, filepath.Join(c.t.TempDir(), "result")
	file := jobspec(t, strings.NewReplacer("SAMPLES", strconv.Itoa(c.samples), "LAST", strconv.Itoa(c.samples-1),
		"DIR", c.dir, "GATES", c.gates).Replace(damagedPipeline))
	c.ended = make(chan harness.Result, 1)
	go func() { c.ended <- c.Clients[0].Run("job", "run", "-o", result, file) }()

	first, second, third := c.findRun("first"), c.findRun("second"), c.findRun("third")
	c.damage(first, c.random.Perm(c.samples)[:c.samples/3])
	c.open("second")
	c.restartLeaderDuring(second)
	c.damage(second, c.random.Perm(c.samples - 1)[:c.samples/4])
	c.open("reduce")
	c.waitRepairs(second) // the reduce reads everything
	c.damage(second, c.random.Perm(c.samples)[:c.samples/4])
	c.open("third")
	c.restartLeaderDuring(third)
	if r := <-c.ended; r.Code != 0 {
		t.Fatalf("got exit code %d, want 0\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	c.checkFiles(result + "/second/reduced")
	c.checkFiles(result + "/third/out")

	c.damage(third, c.random.Perm(c.samples)[:c.samples/4])
	for _, run := range []string{first, second, third} { // this also finds the damage that came after a task's read
		dir := filepath.Join(t.TempDir(), "result")
		c.Clients[0].MustRun("job", "results", "-o", dir, run)
		c.checkFiles(dir + "/outputs/out")
		c.waitRepairs(run)
	}
	c.WaitCopies()
}

// waitFor is harness.WaitFor while the command has not failed.
func (c *damageCampaign) waitFor(desc string, cond func() bool) {
	c.t.Helper()
	harness.WaitFor(c.t, desc, func() bool {
		select {
		case r := <-c.ended:
			if c.ended <- r; r.Code != 0 {
				c.t.Fatalf("got exit code %d, want 0\n%s%s", r.Code, r.Stdout, r.Stderr)
			}
		default:
		}
		return cond()
	})
}

func (c *damageCampaign) findRun(job string) (id string) {
	c.waitFor(job+" is submitted", func() bool {
		for _, r := range c.Runs() {
			if strings.HasPrefix(string(r.ID), job) {
				id = string(r.ID)
			}
		}
		return id != ""
	})
	return id
}

func (c *damageCampaign) open(gate string) { write(c.t, filepath.Join(c.gates, gate), "") }

// damage flips a bit in the copy that readers get of some partitions, each once it has two good copies.
func (c *damageCampaign) damage(run string, partitions []int) {
	for _, i := range partitions {
		var p sheaf.Partition
		c.waitFor(fmt.Sprintf("partition %d of %s has two copies", i, run), func() bool {
			all := c.Partitions(run)
			if i < len(all) {
				p = all[i]
			}
			if p.State == sheaf.PartitionFailed {
				c.t.Fatalf("partition %d of %s: got a failure, want none: %+v", i, run, p)
			}
			return p.State == sheaf.PartitionSucceeded && p.Copy != ""
		})
		holder := c.Clients[holderOf(c.Cluster, run, i)]
		paths, _ := filepath.Glob(fmt.Sprintf("%s/client/store/runs/%s/out/%d.%d/out/*", holder.DataDir, run, i, p.Attempt))
		if len(paths) != 1 {
			c.t.Fatalf("partition %d of %s: got the files %q on %s, want one", i, run, paths, holder.Name)
		}
		f := damagedFile{run: run, path: paths[0], original: read(c.t, paths[0]), partition: p, holder: holder}
		content := []byte(f.original)
		content[c.random.IntN(len(content))] ^= 1 << c.random.IntN(8)
		if err := os.WriteFile(f.path, content, 0o600); err != nil {
			c.t.Fatal(err)
		}
		c.damaged = append(c.damaged, f)
	}
}

// waitRepairs waits until the damaged files of a run are reported and replaced, and forgets them.
func (c *damageCampaign) waitRepairs(run string) {
	c.damaged = slices.DeleteFunc(c.damaged, func(f damagedFile) bool {
		if f.run != run {
			return false
		}
		c.waitFor(f.path+" is replaced", func() bool {
			p, good := c.Partition(f.run, f.partition.Index), 0
			if p.Attempt != f.partition.Attempt {
				c.t.Fatalf("%s: got attempt %d, want the other copy of attempt %d", f.path, p.Attempt, f.partition.Attempt)
			}
			for _, a := range c.Clients {
				got, err := os.ReadFile(a.DataDir + strings.TrimPrefix(f.path, f.holder.DataDir))
				if err == nil && string(got) == f.original {
					good++
				}
			}
			return p.Copy != "" && good >= 2
		})
		return true
	})
}

// restartLeaderDuring lets the leader hang and die in the first half of a run. Tasks that start meanwhile ask it in vain.
func (c *damageCampaign) restartLeaderDuring(run string) {
	done := 1 + c.random.IntN(c.samples/2)
	c.waitFor(fmt.Sprint(done, " partitions of ", run, " succeed"), func() bool {
		isOpen := func(p sheaf.Partition) bool { return p.State != sheaf.PartitionSucceeded }
		return len(slices.DeleteFunc(c.Partitions(run), isOpen)) >= done
	})
	leader := c.Leader()
	if err := syscall.Kill(leader.Process().PID(), syscall.SIGSTOP); err != nil {
		c.t.Fatal(err)
	}
	time.Sleep(time.Duration(200+c.random.IntN(harness.Scale(300, 3000))) * time.Millisecond)
	leader.Kill()
	leader.Start()
}

func (c *damageCampaign) checkFiles(dir string) {
	c.t.Helper()
	if got := jobtest.ListFiles(c.t, dir); len(got) != c.samples {
		c.t.Fatalf("%s: got the files %q, want %d", dir, got, c.samples)
	}
	for i := range c.samples {
		if name := strconv.Itoa(i); read(c.t, dir, name) != read(c.t, c.dir, name) {
			c.t.Errorf("file %s of %s: got other bytes than the original's", name, dir)
		}
	}
}
