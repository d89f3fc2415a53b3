package standing

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// shopDay is the data of one day of examples/daily.
type shopDay struct {
	date, monday string
	sales        map[string]int
	rate         float64
}

// shopDays returns days with different data. The first is a Thursday, so that even a week needs two catalogs.
func shopDays(count int) (days []shopDay) {
	for i := range count {
		date := time.Date(2025, time.January, 2+i, 0, 0, 0, 0, time.UTC)
		monday := date.AddDate(0, 0, -(int(date.Weekday())+6)%7)
		days = append(days, shopDay{
			date: date.Format(time.DateOnly), monday: monday.Format(time.DateOnly),
			sales: map[string]int{"bread": 10 + i, "tea": 30 + i%11}, rate: 1 + float64(i)/4,
		})
	}
	return days
}

func (d shopDay) upload(p dailyPipeline) {
	for product, amount := range d.sales {
		p.upload("sales", d.date, product+".csv", fmt.Sprintf("%s,%d\n", product, amount))
		p.upload("catalog", d.monday, product+".csv", fmt.Sprintf("%s,group-%s\n", product, d.monday))
	}
	p.upload("rates", d.date, "usd", fmt.Sprintln(d.rate))
}

// report computes the day's report without the pipeline. The tips are part of the total.
func (d shopDay) report(tips int) string {
	total := tips
	for _, amount := range d.sales {
		total += amount
	}
	var b strings.Builder
	for _, product := range slices.Sorted(maps.Keys(d.sales)) {
		amount := float64(d.sales[product])
		fmt.Fprintf(&b, "%s,group-%s,%.0f%%,%.2f\n", product, d.monday, 100*amount/float64(total), amount*d.rate)
	}
	return b.String()
}

// spawnBackfill starts a backfill of these days, without waiting.
func (p dailyPipeline) spawnBackfill(days []shopDay, flags ...string) *harness.Process {
	args := []string{"standing", "backfill", "shares", "-each", "day", "-from", days[0].date, "-to", days[len(days)-1].date}
	cmd := exec.CommandContext(p.T.Context(), harness.Binary, append(args, flags...)...)
	cmd.Env = append(os.Environ(), p.Servers[0].Env()...)
	return harness.StartDaemon(p.T, cmd)
}

// follow waits until a backfill has ended or cond holds, for as long as reports are made.
func (p dailyPipeline) follow(backfill *harness.Process, cond func() bool) {
	p.T.Helper()
	if !harness.EventuallyOrStalled(func() (progress string, done bool) {
		if run := p.standing("shares").Run; run != nil {
			progress = string(run.ID)
		}
		return progress, !backfill.Running() || cond()
	}) {
		p.T.Fatalf("got a stalled backfill, want progress\n%s%s", backfill.Log(), p.run("standing", "status", "shares"))
	}
}

// waitExit checks the exit code of a backfill, and returns its output.
func (p dailyPipeline) waitExit(backfill *harness.Process, want int) string {
	p.T.Helper()
	p.follow(backfill, func() bool { return false })
	if got := backfill.State().ExitCode(); got != want {
		p.T.Fatalf("backfill: got exit code %d, want %d\n%s%s", got, want, backfill.Log(), p.run("standing", "status", "shares"))
	}
	return backfill.Log()
}

// TestDailyBackfill: one command backfills a week, or a year with -long. It is killed and repeated, and meets late data, a change of code,
// a lost client and a failed day. After `backfill -outdated`, each day has the report that a run from nothing gives.
func TestDailyBackfill(t *testing.T) {
	t.Parallel()
	const tips = 50
	p, days := startDailyPipeline(t, 1), shopDays(harness.Scale(7, 365))
	late, bad := days[0], days[len(days)-2]
	for _, d := range days {
		d.upload(p)
	}
	p.upload("sales", bad.date, "tea.csv", "tea,many\n")
	keeper, victim := p.Clients[0], p.Clients[1]
	p.run("node", "eligibility", "-disable", keeper.Name) // so that all results of the first command get lost
	p.submit("default", dailyFile)
	p.backfillDay("default", "catalog", days[0].monday)

	backfill := p.spawnBackfill(days)
	p.follow(backfill, func() bool { return p.report("default", days[len(days)/4].date) != "" })
	if !backfill.Running() {
		t.Fatalf("got a backfill that has ended, want one to kill\n%s", backfill.Log())
	}
	backfill.Kill()
	harness.WaitFor(t, "the first day is published", func() bool { return p.report("default", late.date) != "" })
	if got, want := p.report("default", late.date), late.report(0); got != want {
		t.Errorf("before the changes: got %q, want %q", got, want)
	}

	// A run takes a minute to give up on a lost input. So only the year loses its client in the middle of the work.
	if harness.Long {
		backfill = p.spawnBackfill(days)
		p.follow(backfill, func() bool { return p.report("default", days[len(days)/2].date) != "" })
		victim.Kill()
	} else {
		harness.WaitFor(t, "all runs have ended", func() bool {
			return !slices.ContainsFunc(p.Runs(), func(r sheaf.RunStub) bool { return !r.Status.Terminal() })
		})
		victim.Kill()
		harness.WaitFor(t, "the client is lost", func() bool { return p.Nodes()[victim.Name].Status == sheaf.NodeDown })
		backfill = p.spawnBackfill(days)
	}
	p.run("node", "eligibility", "-enable", keeper.Name)
	p.upload("sales", late.date, "late.csv", "bread,60\n")
	late.sales["bread"] += 60
	p.start("default", "load", late.date)
	changed := filepath.Join(t.TempDir(), "daily.hcl")
	harness.WriteFile(t, changed, strings.Replace(harness.ReadFile(t, dailyFile), "print sum }", fmt.Sprintf("print sum + %d }", tips), 1))
	p.submit("default", changed)
	if got := p.waitExit(backfill, 3); !strings.Contains(got, "day="+bad.date+" not done:") || strings.Count(got, " not done:") != 1 {
		t.Errorf("got the output\n%s\nwant only %s as not done", got, bad.date)
	}
	for _, d := range days {
		if got, want := p.report("default", d.date) != "", d.date != bad.date; got != want {
			t.Errorf("%s is published: got %t, want %t", d.date, got, want)
		}
	}

	bad.upload(p)
	p.start("default", "load", bad.date)
	p.waitExit(p.spawnBackfill(days, "-outdated"), 0)
	for _, d := range days {
		if got, want := p.report("default", d.date), d.report(tips); got != want {
			t.Errorf("%s: got %q, want %q", d.date, got, want)
		}
	}
	if got := p.waitExit(p.spawnBackfill(days, "-outdated", "-dry-run"), 0); got != "" {
		t.Errorf("got the plan\n%s\nwant nothing left to do", got)
	}
}
