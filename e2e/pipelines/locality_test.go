package pipelines

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// nodeTrail writes a pipeline in which each of three stages adds the name of its node to the file of a sample, and returns its path.
func nodeTrail(t testing.TB, samples int, work string) string {
	t.Helper()
	dir, sheet := t.TempDir(), "sample\n"
	for i := range samples {
		sheet += fmt.Sprintln(i)
	}
	harness.WriteFile(t, filepath.Join(dir, "samples.csv"), sheet)
	job := func(name, from, before string) string {
		return fmt.Sprintf("job %q {\n%s\nshell = \"%s; echo %s ${node.name} > o/${row.sample}\"\noutput \"o\" {}\n}\n",
			name, from, work, before)
	}
	after := func(job string) string {
		return "input \"i\" { source = \"job://" + job + "/o\" }\nsplit { from = \"i\" }"
	}
	harness.WriteFile(t, filepath.Join(dir, "p.hcl"), job("first", `split { rows = "samples.csv" }`, "")+
		job("second", after("first"), "$(cat i/*)")+job("third", after("second"), "$(cat i/*)"))
	return filepath.Join(dir, "p.hcl")
}

// localShare returns which part of the later stages of a nodeTrail ran on the node of the stage before.
func localShare(t testing.TB, a *harness.Agent, samples int) float64 {
	t.Helper()
	out, local := t.TempDir(), 0
	a.MustRun("job", "wait", "third")
	a.MustRun("job", "results", "-o", out, "third")
	for i := range samples {
		nodes := strings.Fields(harness.ReadFile(t, out, "outputs/o", fmt.Sprint(i)))
		if len(nodes) != 3 {
			t.Fatalf("sample %d: got the nodes %q, want three", i, nodes)
		}
		for stage := range 2 {
			if nodes[stage] == nodes[stage+1] {
				local++
			}
		}
	}
	return float64(local) / float64(2*samples)
}

// join adds transient clients with some slots each.
func join(t testing.TB, c *harness.Cluster, clients, slots int) {
	t.Helper()
	config := filepath.Join(harness.TempDir(t), "client.hcl")
	harness.WriteFile(t, config, fmt.Sprintf("client {\nslots = %d\n}\n", slots))
	c.MustRetry(c.Clients[0], "pool", "token", "spot") // until the level allows it
	for range clients {
		harness.Join(t, c.Clients[0].JoinToken("spot"), "-config", config)
	}
}

// TestTransientClientKeepsItsOutputs: the next stage runs on the same transient client, and needs no byte from the holder.
func TestTransientClientKeepsItsOutputs(t *testing.T) {
	t.Parallel()
	const samples = 4
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, TLS: true, ACL: true, ClientSettings: "drivers = []"})
	holder := c.Clients[0]
	holder.MustRun("job", "run", "-detach", nodeTrail(t, samples, "true"))
	holder.MustRun("job", "hold", "first")
	holder.MustRun("job", "hold", "second")
	join(t, c, 3, 2*samples)
	holder.MustRun("job", "release", "first")
	holder.MustRun("job", "wait", "first")
	stored, _ := filepath.Glob(filepath.Join(holder.DataDir, "client/store/runs/first-*/out/*/o/*"))
	if len(stored) != samples {
		t.Fatalf("got the files %q on the holder, want %d", stored, samples)
	}
	for _, path := range stored {
		if err := os.Truncate(path, 1); err != nil {
			t.Fatal(err)
		}
	}
	holder.MustRun("job", "release", "second")
	if got := localShare(t, holder, samples); got != 1 {
		t.Errorf("got %.0f %% of the stages on the node before, want all", 100*got)
	}
}

// BenchmarkLocality reports which part of the intermediate outputs is read on the node that wrote it, with four nodes of two slots.
func BenchmarkLocality(b *testing.B) {
	const samples = 200
	for _, kind := range []string{"lasting", "transient"} {
		for name, work := range map[string]string{"instant": "true", "uneven": "sleep 0.$((RANDOM % 4 + 1))"} {
			b.Run(kind+"/"+name, func(b *testing.B) {
				cfg := harness.ClusterConfig{Servers: 1, Clients: 4, ClientSettings: jobtest.ExecOnly + "\nslots = 2"}
				if kind == "transient" {
					cfg.Clients, cfg.TLS, cfg.ACL, cfg.ClientSettings = 1, true, true, "drivers = []"
				}
				c := harness.StartCluster(b, cfg)
				if kind == "transient" {
					join(b, c, 4, 2)
				}
				for b.Loop() {
					c.Clients[0].MustRun("job", "run", "-detach", nodeTrail(b, samples, work))
					b.ReportMetric(100*localShare(b, c.Clients[0], samples), "%local")
				}
			})
		}
	}
}
