package standing

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/sheaf"
)

const dailyFile = "../../examples/daily/daily.hcl"

// dailyPipeline is examples/daily on a cluster with two clients and a bucket.
type dailyPipeline struct {
	*harness.Cluster
	bucket *s3test.Service
}

func startDailyPipeline(t *testing.T, servers int) dailyPipeline {
	t.Helper()
	bucket := s3test.Start(t, "shop")
	return dailyPipeline{harness.StartCluster(t, harness.ClusterConfig{
		Servers: servers, Clients: 2, ClientSettings: jobtest.ExecOnly + s3test.ClientBlock(t, bucket.URL.String()),
		ServerSettings: "heartbeat {\n lease = \"10s\"\n grace = \"2s\"\n outputs = \"500ms\"\n}",
	}), bucket}
}

// run runs a command that is safe to repeat during an election.
func (p dailyPipeline) run(args ...string) string {
	p.T.Helper()
	return harness.Query(p.Cluster, strings.Join(args, " "), func(_ context.Context, a *harness.Agent) (string, error) {
		return a.Run(args...).Output()
	})
}

func (p dailyPipeline) upload(feed, day, name, content string) {
	p.bucket.Put(p.T, "shop/"+feed+"/"+day+"/"+name, content)
}

func (p dailyPipeline) submit(namespace, file string) {
	p.run("job", "run", "-namespace", namespace, "-var", "feeds=s3://shop", "-var", "reports=s3://shop/"+namespace, file)
}

func (p dailyPipeline) backfillDay(namespace, job, day string) {
	p.run("standing", "backfill", "-namespace", namespace, "-each", "day", "-from", day, "-to", day, job)
}

func (p dailyPipeline) start(namespace, job, day string) {
	p.run("standing", "start", "-namespace", namespace, "-id", string(sheaf.NewRunID(job)), "-param", "day="+day, job)
}

// report returns the report that a day's latest.json names, or "".
func (p dailyPipeline) report(namespace, day string) string {
	objects := p.bucket.Objects(p.T, "shop/"+namespace+"/"+day+"/")
	var latest publish.Latest
	if json.Unmarshal([]byte(objects[publish.LatestName]), &latest) != nil {
		return ""
	}
	if got, _ := latest.Params.Get("day"); got != day {
		p.T.Errorf("latest.json of %s: got the day %q", day, got)
	}
	return objects[latest.Outputs+"/report/shares.csv"]
}

func (p dailyPipeline) standing(name string) sheaf.Standing {
	return harness.Query(p.Cluster, "read "+name, func(ctx context.Context, a *harness.Agent) (sheaf.Standing, error) {
		return a.API.Standing(ctx, "", name)
	})
}

// TestDailyPipeline: after a backfill with failed days, late data, a lost client and a change of leader, each day's latest.json names the
// report that a run from nothing gives. Meanwhile the command line and the web page show what has failed.
func TestDailyPipeline(t *testing.T) {
	t.Parallel()
	jobtest.NeedBrowser(t)
	p := startDailyPipeline(t, 3)
	sales := map[string]string{
		"2026-12-01": "bread,10\ntea,30\n", "2026-12-02": "tea,many\n", "2026-12-06": "tea,some\n", // the 5th is missing
		"2026-12-03": "bread,5\ntea,5\n", "2026-12-04": "bread,5\ntea,5\n", // equal files are still two days
	}
	days := slices.Sorted(maps.Keys(sales))
	keeper, victim := p.Clients[0], p.Clients[1]
	p.run("node", "eligibility", "-disable", victim.Name)
	const monday = "2026-11-30"
	p.upload("catalog", monday, "a.csv", "bread,food\ncake,food\ntea,drinks\n")
	p.submit("default", dailyFile)
	p.backfillDay("default", "catalog", monday)
	for _, day := range days {
		p.upload("rates", day, "usd", "2\n")
		p.start("default", "rates", day)
		p.upload("sales", day, "a.csv", sales[day])
		p.start("default", "load", day)
	}
	harness.WaitFor(t, "the days after a failed one are published", func() bool { return p.report("default", days[3]) != "" })
	harness.WaitFor(t, "the join is blocked", func() bool {
		x := p.standing("shares")
		return x.Blocked != "" && x.NeedRepair == 2
	})
	p.checkFailedDays()

	// The first client gets the result of load, and the second those of the branches. It is lost before the join has read them.
	for _, name := range []string{"products", "total", "shares"} {
		p.run("standing", "pause", name)
	}
	p.upload("sales", days[1], "a.csv", "bread,3\ntea,1\n")
	p.upload("sales", days[0], "late.csv", "cake,60\n")
	p.start("default", "load", days[1])
	p.start("default", "load", days[0])
	harness.WaitFor(t, "load has read the new data", func() bool { return p.standing("load").NotDone == 0 })
	p.run("node", "eligibility", "-enable", victim.Name)
	p.run("node", "eligibility", "-disable", keeper.Name)
	for _, name := range []string{"products", "total"} {
		p.run("standing", "resume", name)
		harness.WaitFor(t, name+" has caught up", func() bool {
			x := p.standing(name)
			return len(x.Unread) == 0 && x.NotDone == x.NeedRepair && x.Run.Status == sheaf.RunSucceeded
		})
	}
	victim.Kill()
	p.run("node", "eligibility", "-enable", keeper.Name)
	p.run("standing", "resume", "shares")
	harness.WaitFor(t, "a lost result is made again", func() bool { return p.standing("products").StartedBy.Cause == sheaf.CauseLoss })
	p.Leader().Kill()
	p.upload("sales", days[4], "a.csv", "tea,7\n")
	p.start("default", "load", days[4])

	p.run("namespace", "apply", "fresh")
	p.submit("fresh", dailyFile)
	p.backfillDay("fresh", "catalog", monday)
	for _, day := range days {
		p.start("fresh", "rates", day)
		p.start("fresh", "load", day)
		harness.WaitFor(t, "a run from nothing for "+day, func() bool { return p.report("fresh", day) != "" })
	}
	harness.WaitFor(t, "the join has read all results", func() bool {
		x := p.standing("shares")
		return x.NotDone == 0 && x.Blocked == "" && x.Run.Status.Terminal()
	})
	for _, day := range days {
		if got, want := p.report("default", day), p.report("fresh", day); got != want {
			t.Errorf("%s: got %q, want %q\n%s", day, got, want, p.run("standing", "status", "shares"))
		}
	}
	if got, want := p.report("default", days[0]), "bread,food,10%,20.00\ncake,food,60%,120.00\ntea,drinks,30%,60.00\n"; got != want {
		t.Errorf("with late data: got %q, want %q", got, want)
	}
}

// checkFailedDays checks what users see while the 2nd and the 6th have failed, and the 5th is missing.
func (p dailyPipeline) checkFailedDays() {
	t := p.T
	history := p.run("job", "list", "-filter", `status == "failed" && params.day == "2026-12-02"`)
	if rows := strings.Split(strings.TrimSpace(history), "\n"); len(rows) != 2 || !strings.HasSuffix(rows[1], "day=2026-12-02") {
		t.Errorf("got the list\n%s\nwant one failed run with its day", history)
	}
	if got := p.run("standing", "list"); strings.Count(got, "blocked") != 1 {
		t.Errorf("got the list\n%s\nwant one blocked job", got)
	}
	jobtest.Browse(t, "daily.mjs", "PAGE="+p.Servers[0].Address, fmt.Sprint("TIMEOUT=", harness.Timeout.Milliseconds()))
}
