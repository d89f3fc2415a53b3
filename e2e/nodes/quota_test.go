package nodes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// TestQuotas: the long tasks of one team blocked all others, and a team could release the hold of an administrator.
func TestQuotas(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 2, ACL: true,
		ClientSettings: "drivers = [\"exec\"]\nresources {\ncpu = 2000\n}"})
	admin, dir := c.Servers[0], harness.TempDir(t)
	for _, name := range []string{"big", "small"} {
		admin.MustRun("namespace", "apply", name)
	}
	write(t, filepath.Join(dir, "policy.hcl"), `namespace "small" { policy = "write" }`)
	admin.MustRun("acl", "policy", "apply", "small", filepath.Join(dir, "policy.hcl"))
	token := strings.TrimSpace(admin.MustRun("acl", "token", "create", "-policy", "small", "-t", "{{.secret}}"))
	team := harness.Command{Env: append(admin.Env(), "SHEAF_TOKEN="+token, "SHEAF_NAMESPACE=small")}
	wantText := func(got harness.Result, ok bool, want string) {
		t.Helper()
		if got.Code == 0 != ok || !strings.Contains(got.Stdout+got.Stderr, want) {
			t.Errorf("got %+v, want success %v and %q", got, ok, want)
		}
	}
	harness.WaitFor(t, "the level allows quotas", func() bool {
		return admin.Run("quota", "apply", "small", "-limit", "cores=3,stored=1MiB", "-guarantee", "cores=2").Code == 0
	})
	wantText(team.Run("quota", "delete", "small"), false, "manage-namespaces")
	wantText(team.Run("quota", "status", "big"), false, `there is no namespace "big"`)

	// A task marks its start and runs until its gate opens. On SIGTERM it saves a checkpoint, but only SIGKILL ends it.
	job := func(name, namespace string, count, cpu int) string {
		hcl := checkpointJob(name, fmt.Sprintf("namespace = %q\ncount = %d\nbackups = false\nretry {\nattempts = 1\n}", namespace, count),
			`trap 'printf s >> $dir/steps' TERM; printf . >> $dir/steps; touch `+dir+`/`+name+`-$SHEAF_PARTITION_INDEX-$SHEAF_ATTEMPT; `+
				`until [ -e `+dir+`/open-`+name+` ]; do sleep 0.1; done; cp $dir/steps $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX`)
		path := filepath.Join(dir, "job-"+name+".hcl")
		write(t, path, strings.Replace(hcl, "driver =", fmt.Sprintf("kill_timeout = \"1s\"\nresources {\ncpu = %d\n}\ndriver =", cpu), 1))
		return path
	}
	starts := func(name string) int {
		marks, _ := filepath.Glob(filepath.Join(dir, name+"-*"))
		return len(marks)
	}
	wantText(team.Run("job", "run", "-detach", job("huge", "small", 1, 4000)), false, `the quota of namespace "small" allows 3 cores`)

	admin.MustRun("job", "run", "-detach", "-id", "fill", job("fill", "big", 6, 1000))
	harness.WaitFor(t, "one team fills the cluster", func() bool { return starts("fill") == 4 })
	begin := time.Now()
	team.MustRun(t, "job", "run", "-detach", "-id", "own", job("own", "small", 5, 1000))
	harness.WaitFor(t, "the other team gets its guarantee", func() bool { return starts("own") >= 2 })
	t.Logf("the guarantee took %v, with a kill_timeout of 1s", time.Since(begin))
	wantText(team.Run("job", "explain", "own"), true, `it waits for the quota of namespace "small": the limit is 3 cores`)
	wantText(team.Run("quota", "list"), true, "3 of 3")
	wantText(team.Run("quota", "list", "-t", "{{len .}} namespace"), true, "1 namespace")

	admin.MustRun("job", "hold", "-namespace", "small", "own")
	wantText(team.Run("job", "release", "own"), false, "management token")
	admin.MustRun("job", "release", "-namespace", "small", "own")
	if got := starts("own"); got != 2 {
		t.Errorf("got %d tasks in the full cluster, want the 2 of the guarantee", got)
	}

	write(t, filepath.Join(dir, "open-fill"), "")
	admin.MustRun("job", "wait", "-namespace", "big", "fill")
	wantText(admin.Run("job", "status", "-namespace", "big", "fill"), true, "total: 8 attempts (2 preempted)")
	admin.MustRun("job", "results", "-namespace", "big", "-o", filepath.Join(dir, "results"), "fill")
	files, _ := filepath.Glob(filepath.Join(dir, "results", "outputs", "out", "*"))
	var steps []string
	for _, file := range files {
		content, _ := os.ReadFile(file)
		steps = append(steps, string(content))
	}
	if slices.Sort(steps); strings.Join(steps, " ") != ". . . . .s. .s." {
		t.Errorf("got the steps %q, want 6 results, and 2 that continued from the checkpoint of a preemption", steps)
	}
	write(t, filepath.Join(dir, "open-own"), "")
	team.MustRun(t, "job", "wait", "own")

	var status sheaf.QuotaStatus
	admin.RunJSON(&status, "quota", "status", "-json", "small")
	if *status.Used.Cores != 0 || *status.Used.Stored != 5 {
		t.Errorf("got %v cores and %v in use, want 0 and the 5 bytes of the result", *status.Used.Cores, *status.Used.Stored)
	}
	admin.MustRun("quota", "apply", "small", "-limit", "stored=5B")
	wantText(team.Run("job", "run", "-detach", job("late", "small", 1, 1000)), false, `namespace "small" stores 5B`)
	standing := jobspec(t, jobtest.ShellJob("yearly", 1, "true", `periodic { cron = "0 0 1 1 *" }`))
	wantText(team.Run("job", "run", standing), true, `warning: the job skips its starts while namespace "small" stores 5B`)
	wantText(team.Run("input", "upload", filepath.Join(dir, "results")), false, "cannot upload")
	team.MustRun(t, "job", "delete", "own")
	team.MustRun(t, "job", "run", "-detach", "-hold", job("late", "small", 1, 1000))

	admin.MustRun("quota", "apply", "small", "-limit", "stored=1MiB")
	team.MustRun(t, "input", "upload", filepath.Join(dir, "results"))
	admin.MustRun("quota", "apply", "small", "-limit", "stored=5B")
	wantText(team.Run("job", "run", "-detach", job("late", "small", 1, 1000)), false, "in unused uploads, which expire by 2")
}

// TestStalledWorkGivesUpTheLimit: executions that were queued where they could not start held the whole limit beside idle cores.
func TestStalledWorkGivesUpTheLimit(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1,
		ClientSettings: "drivers = [\"exec\"]\nresources {\ncpu = 3000\n}"})
	cli, dir := c.Servers[0], harness.TempDir(t)
	cli.MustRun("namespace", "apply", "other")
	harness.WaitFor(t, "the level allows quotas", func() bool {
		return cli.Run("quota", "apply", "default", "-limit", "cores=3").Code == 0
	})
	submit := func(id, namespace string, count, cpu int) {
		script := fmt.Sprintf("cd %s; touch %s-$SHEAF_PARTITION_INDEX; until [ -e open-%[2]s ]; do sleep 0.1; done", dir, id)
		hcl := jobtest.ShellJob(id, count, script, fmt.Sprintf("backups = false\nnamespace = %q", namespace))
		hcl = strings.Replace(hcl, "driver =", fmt.Sprintf("resources {\ncpu = %d\n}\ndriver =", cpu), 1)
		cli.MustRun("job", "run", "-detach", "-id", id, jobspec(t, hcl))
	}
	starts := func(id string) int {
		marks, _ := filepath.Glob(filepath.Join(dir, id+"-*"))
		return len(marks)
	}
	submit("long", "other", 1, 1000)
	harness.WaitFor(t, "another team takes a core", func() bool { return starts("long") == 1 })
	submit("big", "default", 2, 3000)
	harness.WaitFor(t, "a queued execution has the whole limit", func() bool { return cli.Status("big").Partitions.Assigned == 1 })
	want := "its runs have 3 cores assigned (running or queued): big (3 cores)"
	if got := cli.MustRun("job", "explain", "big"); !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	submit("small", "default", 4, 1000)
	harness.WaitFor(t, "the small tasks use the idle cores", func() bool { return starts("small") == 2 })
	for _, id := range []string{"long", "small", "big"} {
		write(t, filepath.Join(dir, "open-"+id), "")
	}
	cli.MustRun("job", "wait", "small")
	cli.MustRun("job", "wait", "big")
}

// TestQueuedWorkMovesToIdleNodes: an execution waited behind the long task of another run, for as long as that ran, beside an idle node.
func TestQueuedWorkMovesToIdleNodes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 2,
		ClientSettings: "drivers = [\"exec\"]\nresources {\ncpu = 1000\n}"})
	cli, dir := c.Servers[0], harness.TempDir(t)
	submit := func(id, script string) {
		hcl := strings.Replace(jobtest.ShellJob(id, 2, script, "backups = false"), "driver =", "resources {\ncpu = 1000\n}\ndriver =", 1)
		cli.MustRun("job", "run", "-detach", "-id", id, jobspec(t, hcl))
	}
	submit("long", `cd `+dir+`; touch started-$SHEAF_PARTITION_INDEX; until [ -e open-$SHEAF_PARTITION_INDEX ]; do sleep 0.05; done`)
	harness.WaitFor(t, "the first run fills both nodes", func() bool {
		marks, _ := filepath.Glob(filepath.Join(dir, "started-*"))
		return len(marks) == 2
	})
	submit("short", "true")
	harness.WaitFor(t, "the second run is queued on both", func() bool { return cli.Status("short").Partitions.Assigned == 2 })
	write(t, filepath.Join(dir, "open-0"), "")
	harness.WaitFor(t, "it ends on the idle node", func() bool { return cli.Status("short").Status == sheaf.RunSucceeded })
	write(t, filepath.Join(dir, "open-1"), "")
	cli.MustRun("job", "wait", "long")
}
