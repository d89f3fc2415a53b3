package nodes

import (
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// TestUsage: usage equals the sum of the records that the nodes keep of each attempt, after retries, the deletion of the run and a restore.
func TestUsage(t *testing.T) {
	t.Parallel()
	needs.Programs(t, "curl")
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, ClientSettings: jobtest.ExecOnly, ACL: true})
	a, dir := c.Servers[0], c.Dir
	write(t, dir+"/lab.hcl", "namespace \"lab\" {\n policy = \"write\"\n}\n")
	a.MustRun("namespace", "apply", "lab")
	a.MustRun("acl", "policy", "apply", "lab", dir+"/lab.hcl")
	const name = "=1+1" // a formula in a spreadsheet
	secret := strings.TrimSpace(a.MustRun("acl", "token", "create", "-name", name, "-policy", "lab", "-q"))
	team := harness.Command{Env: append(a.Env(), "SHEAF_TOKEN="+secret, "SHEAF_NAMESPACE=lab")}
	a.MustRun("job", "run", "-exec", "-name", "admin", "--", "true")

	// Partition 0 succeeds, 1 at its second attempt, and 2 at its third, after a retry of the run.
	job := jobspec(t, jobtest.ShellJob("j", 3,
		"echo four > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX; [ $SHEAF_ATTEMPT -gt $SHEAF_PARTITION_INDEX ]",
		"retry {\n attempts = 2\n delay = \"1ms\"\n}\noutput \"out\" {\n path = \"/out\"\n}\n"))
	if r := team.Run("job", "run", "-id", "r", job); !strings.Contains(r.Stderr, "2 succeeded, 1 failed") {
		t.Fatalf("got %s, want one failed partition", r.Stderr)
	}
	team.MustRun(t, "job", "retry", "r", "-failed")
	team.MustRun(t, "job", "wait", "r")

	client := a.NewClient(api.Config{Token: secret, Namespace: "lab"})
	run, _, err := client.Run(t.Context(), "r", api.Read{})
	if err != nil {
		t.Fatal(err)
	}
	want := sheaf.UsageTotals{Runs: 1, StoredBytes: 15, CPUMs: run.Totals.CPUMs, PeakMem: run.Totals.PeakMem} // records have neither
	for p := range 3 {
		reply, err := client.Tries(t.Context(), "r", p)
		if err != nil {
			t.Fatal(err)
		}
		for _, try := range reply.Tries {
			want.Attempts++
			want.DurationMs += try.DurationMs
			want.MillicoreMs += try.DurationMs * run.Job.Task.Resources.Millicores()
			want.MemoryMiBMs += try.DurationMs * int64(run.Job.Task.Resources.Memory>>20)
		}
	}
	if *run.Totals != want || want.Attempts != 6 || want.CPUMs < 6 || run.Submitter != name {
		t.Errorf("got %+v by %q, want %+v with 6 attempts by %q", *run.Totals, run.Submitter, want, name)
	}
	if got := team.MustRun(t, "job", "status", "r"); !strings.Contains(got, "submitter: =1+1\ntotal: 6 attempts") {
		t.Errorf("got status %q, want the submitter and the totals", got)
	}
	stopped := dir + "/started"
	a.MustRun("job", "run", "-detach", "-id", "stopped",
		jobspec(t, jobtest.ShellJob("s", 1, "sleep 0.01; touch "+stopped+"; sleep 600", "")))
	harness.WaitFor(t, "the task runs", func() bool { _, err := os.Stat(stopped); return err == nil })
	a.MustRun("job", "stop", "stopped")
	harness.WaitFor(t, "the stopped task has used time", func() bool { return a.Status("stopped").Totals.DurationMs > 0 })
	reply, err := a.API.Tries(t.Context(), "stopped", 0)
	if got := a.Status("stopped").Totals; err != nil || len(reply.Tries) != 1 || got.Stopped != 1 || got.MillicoreMs == 0 ||
		got.DurationMs != reply.Tries[0].DurationMs {
		t.Errorf("got %+v for the attempts %+v (%v), want the time of one stopped attempt", got, reply.Tries, err)
	}
	check := func(when string) {
		t.Helper()
		var got []sheaf.UsageSum
		a.RunJSON(&got, "usage", "-token", secret, "-by", "namespace,submitter", "-json") // only that of the token's namespace
		if want := []sheaf.UsageSum{{Namespace: "lab", Submitter: name, UsageTotals: want}}; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", when, got, want)
		}
	}
	check("after the retry")
	team.MustRun(t, "job", "delete", "r")
	check("after the deletion")
	a.MustRun("operator", "snapshot", "save", dir+"/snapshot")
	team.MustRun(t, "job", "run", "-exec", "-name", "later", "--", "true")
	a.MustRun("operator", "snapshot", "restore", dir+"/snapshot")
	check("after the restore")

	if got := team.MustRun(t, "usage", "-by", "submitter", "-csv"); !strings.HasPrefix(got, "submitter,runs,") ||
		!strings.Contains(got, "\n'=1+1,1,6,0,0,") {
		t.Errorf("got CSV %q, want a header and an escaped name", got)
	}
	if got := strings.Fields(a.MustRun("usage")); fmt.Sprint(got[0], got[13], got[14]) != "NAMESPACEdefault2" {
		t.Errorf("got table %q, want the default namespace with two runs first", got)
	}
	write(t, dir+"/lab.hcl", "namespace \"lab\" {\n policy = \"read\"\n}\nagent {\n policy = \"read\"\n}\n")
	a.MustRun("acl", "policy", "apply", "lab", dir+"/lab.hcl")
	metrics, err := exec.Command("curl", "-fs", "-H", api.HeaderToken+": "+secret, a.Address+"/v1/metrics").Output()
	if got := string(metrics); !strings.Contains(got, `sheaf_usage_attempts_total{namespace="lab"} 6`) ||
		strings.Contains(got, `namespace="default"`) {
		t.Errorf("got metrics %s (%v), want only the usage of the token's namespace", got, err)
	}
	if r := team.Run("usage", "-namespace", "default"); r.Code == 0 || !strings.Contains(r.Stderr, "lacks read-jobs") {
		t.Errorf("got %q and %q for another namespace, want a rejection", r.Stdout, r.Stderr)
	}
}
