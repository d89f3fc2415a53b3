package pools

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/slurmtest"
)

func TestSlurmLauncher(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	slurm, err := harness.Call(func(ctx context.Context) (*slurmtest.Cluster, error) {
		return slurmtest.Start(ctx, harness.TempDir(t), 4)
	})
	if err != nil {
		t.Fatal(err)
	}
	run := func(name string, args ...string) string {
		out, err := harness.Call(func(ctx context.Context) (string, error) { return slurm.Run(ctx, name, args...) })
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	queue := func() []string { return strings.Fields(run("squeue", "-h", "-a", "-o", "%i")) }
	t.Cleanup(func() {
		if left := queue(); len(left) > 0 {
			run("scancel", append([]string{"--quiet"}, left...)...)
		}
		harness.Eventually(harness.Timeout, func() bool { return len(queue()) == 0 })
		if logs := slurm.Stop(); t.Failed() {
			t.Log(logs)
		}
	})
	s.env = append(s.env, slurm.Env)
	apply := func(limit int, partition, more string) {
		s.apply("hpc", fmt.Sprintf("max = %d\nlifetime = \"1h\"\nlauncher \"slurm\" {\nsbatch = [\"-p\", %q]\n%s\n}",
			limit, partition, more),
			`class = "hpc"`)
	}
	gate := filepath.Join(s.home, "gate")
	s.submit("work", "hpc", 4, "until [ -e "+gate+" ]; do sleep 0.05; done")

	apply(2, "nowhere", "")
	launcher := s.launch("hpc")
	s.waitOutput("invalid partition specified: nowhere", "job", "explain", "work")

	apply(1, "short", "") // sbatch accepts a time above the partition's limit
	waitLog(t, launcher, "it can never run: Slurm reports PartitionTimeLimit")
	waitLog(t, launcher, "cancelled")

	apply(1, "all", `config = "no such setting"`)
	waitLog(t, launcher, "it ended before its node joined: Slurm reports FAILED")
	waitLog(t, launcher, "the configuration has errors")

	// Queued launches count, also for the next launcher.
	apply(2, "closed", "")
	s.waitOutput("2 are queued: PartitionDown", "pool", "status", "hpc")
	jobs := queue()
	if err := launcher.Stop(); err != nil {
		t.Fatal(err)
	}
	s.waitOutput("no launcher is running", "pool", "status", "hpc")
	launcher = s.launch("hpc")
	s.waitOutput("2 are queued: PartitionDown", "pool", "status", "hpc")
	if got := queue(); len(jobs) != 2 || fmt.Sprint(got) != fmt.Sprint(jobs) {
		t.Fatalf("got jobs %v and then %v, want the same two", jobs, got)
	}

	file := filepath.Join(s.home, ".local/state/sheaf-pools", s.pool("hpc").Group, "token")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v (%v), want a private token file", info, err)
	}
	public := run("scontrol", "write", "batch_script", jobs[0], "-") + run("scontrol", "show", "job", jobs[0])
	if !strings.Contains(public, "pool join") || strings.Contains(public, harness.ReadFile(t, file)) {
		t.Errorf("got\n%s\nwant a job that joins, without the token", public)
	}

	apply(1, "closed", "")
	harness.WaitFor(t, "the surplus is cancelled", func() bool { return len(queue()) == 1 })
	run("scontrol", "update", "PartitionName=closed", "State=UP")
	waitLog(t, launcher, "joined: as node hpc-")
	for _, n := range s.Nodes() {
		if n.Transient != nil && (n.Transient.Until == nil || n.Attributes["cpu.cores"] != "1" || n.Resources.Memory != 1<<30) {
			t.Errorf("got %+v, want the end and the size of the allocation", n)
		}
	}
	harness.WriteFile(t, gate, "")
	s.WaitSuccess("work")

	// scancel signals the driver's process too. The task still has its time to save.
	started := filepath.Join(s.home, "started")
	s.Submit("saves", fmt.Sprintf(`job "saves" {
  count = 1
  task "t" {
    driver     = "exec"
    checkpoint = true
    config {
      command = "sh"
      args    = ["-c", %q, %q]
    }
  }
}`, `cd $SHEAF_CHECKPOINT_DIR; [ -e $0 ] && exec cat state
		trap 'trap "" TERM; sleep 0.5; echo saved > state; exit 143' TERM; touch $0; while :; do sleep 1 & wait; done`, started))
	harness.WaitFor(t, "the task starts", func() bool { _, err := os.Stat(started); return err == nil })
	run("scancel", queue()...)
	s.WaitSuccess("saves")
	harness.WaitFor(t, "the pool is back at zero", func() bool { return len(queue()) == 0 && len(s.pool("hpc").Nodes) == 0 })
}
