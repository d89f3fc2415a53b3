package upgrade

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// dailyPipeline has two branches. Their join prints its own day, and the days of the results that it has read.
const dailyPipeline = `job "fetch" {
  on_request = true
  parameter "day" {}
  shell = "echo ${param.day} > out/day"
  output "out" {}
}

job "fast" {
  parameter "day" { from = "in" }
  input "in" { source = "job://fetch/out" }
  shell = "cp in/day out/"
  output "out" {}
}

job "slow" {
  parameter "day" { from = "in" }
  input "in" { source = "job://fetch/out" }
  shell = "cp in/day out/"
  output "out" {}
}

job "report" {
  parameter "day" { from = "fast" }
  input "fast" { source = "job://fast/out" }
  input "slow" { source = "job://slow/out" }
  shell = "echo ${param.day} $(cat fast/day slow/day)"
}
`

// TestBackfillsContinue: the release leaves a join with results that wait for a paused branch. This version pairs them by their lineages,
// and runs each job once for each day. It continues from the data directory, which has one waiting day in a snapshot and one in the log,
// or from a saved snapshot.
func TestBackfillsContinue(t *testing.T) {
	eachReleaseSince(t, level.Chains, func(t *testing.T, from *release) {
		t.Run("data directory", func(t *testing.T) {
			c := startWaitingDays(t, from)
			c.stopAndUpgrade()
			c.checkDaysContinue()
		})
		t.Run("snapshot", func(t *testing.T) {
			c := startWaitingDays(t, from)
			snapshot := c.saveSnapshot()
			c.stopAndUpgrade()
			c.restore(snapshot)
			c.waitLevel(level.Newest)
			c.checkDaysContinue()
		})
	})
}

// startWaitingDays starts a cluster with dailyPipeline. Day 1 is done, and days 2 and 3 wait for the slow branch.
func startWaitingDays(t *testing.T, from *release) *cluster {
	t.Helper()
	c := startCluster(t, from, 1, 1)
	file := filepath.Join(c.Dir, "daily.hcl")
	harness.WriteFile(t, file, dailyPipeline)
	c.cli().MustRun(t, "job", "run", file)
	c.startDay(1, "report")
	c.cli().MustRun(t, "standing", "pause", "slow")
	c.startDay(2, "fast")
	c.saveSnapshot()
	c.startDay(3, "fast")
	return c
}

// startDay starts dailyPipeline for a day, and waits until one of its jobs has succeeded for that day.
func (c *cluster) startDay(day int, lastJob string) {
	c.T.Helper()
	c.cli().MustRun(c.T, "standing", "start", "fetch", "-param", fmt.Sprint("day=", day))
	c.waitSucceeded(lastJob, day)
}

// checkDaysContinue resumes the slow branch and adds a day. Each job must then have run once for each day.
func (c *cluster) checkDaysContinue() {
	t := c.T
	t.Helper()
	c.cli().MustRun(t, "standing", "resume", "slow")
	c.waitSucceeded("report", 3)
	c.startDay(4, "report")

	counts, reports := map[string]int{}, []string{}
	for _, r := range c.Runs() {
		counts[r.Name]++
		if r.Name == "report" {
			_, days, _ := strings.Cut(c.cli().MustRun(t, "job", "logs", string(r.ID)+"/0"), "| ")
			reports = append(reports, days)
		}
	}
	if want := map[string]int{"fetch": 4, "fast": 4, "slow": 4, "report": 4}; !maps.Equal(counts, want) {
		t.Errorf("got the runs %v, want %v", counts, want)
	}
	slices.Sort(reports)
	if want := []string{"1 1 1\n", "2 2 2\n", "3 3 3\n", "4 4 4\n"}; !slices.Equal(reports, want) {
		t.Errorf("got the reports %q, want %q", reports, want)
	}
}

// waitSucceeded waits until at least a number of runs of a job have succeeded.
func (c *cluster) waitSucceeded(job string, count int) {
	c.T.Helper()
	harness.WaitFor(c.T, fmt.Sprintf("%d runs of %s have succeeded", count, job), func() bool {
		isOther := func(r sheaf.RunStub) bool { return r.Name != job || r.Status != sheaf.RunSucceeded }
		return len(slices.DeleteFunc(c.Runs(), isOther)) >= count
	})
}
