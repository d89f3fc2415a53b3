package periodic

import (
	"archive/zip"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no time zones

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

var wholeYear = flag.Bool("year", false, "run TestYearInAllZones with each zone and with schedules of thousands of starts")

// yearly are schedules with starts at quarters of an hour: all zones change their clocks by multiples of that. The rules are
// written down a second time here, by what a clock of the zone shows.
var yearly = []struct {
	name, cron string
	long       bool
	fixed      bool                       // a fixed hour: once for each local time, also if the clock skips or repeats it
	shows      func(clock time.Time) bool // whether a clock shows a selected time
}{
	{"monthly", "@monthly", false, true, func(c time.Time) bool { return c.Day() == 1 && c.Hour() == 0 && c.Minute() == 0 }},
	{"sundays", "30 2 * * sun", false, true, func(c time.Time) bool {
		return c.Weekday() == time.Sunday && c.Hour() == 2 && c.Minute() == 30
	}},
	{"saturdays", "0,45 0 * * 6", false, true, func(c time.Time) bool {
		return c.Weekday() == time.Saturday && c.Hour() == 0 && (c.Minute() == 0 || c.Minute() == 45)
	}},
	{"elapsed", "15 */8 29 * *", false, false, func(c time.Time) bool { return c.Day() == 29 && c.Hour()%8 == 0 && c.Minute() == 15 }},
	{"daily", "30 2 * * *", true, true, func(c time.Time) bool { return c.Hour() == 2 && c.Minute() == 30 }},
	{"hours", "0 * * 3,4,9-11 0", true, false, func(c time.Time) bool {
		return c.Weekday() == time.Sunday && c.Minute() == 0 && (c.Month() == 3 || c.Month() == 4 || c.Month() >= 9 && c.Month() <= 11)
	}},
}

// quarter divides all changes of the clocks.
const quarter = 15 * time.Minute

// TestYearInAllZones: leaders die, disagree and stay away for days, while the clocks of each zone change. Each start that the
// zone's clock shows makes exactly one run. Without -year, zones whose clocks agree all year are tested once.
func TestYearInAllZones(t *testing.T) {
	begin := time.Date(2026, 1, 1, 0, 10, 0, 0, time.UTC)
	starts, zones := 0, map[string]bool{}
	for i, name := range allZones(t) {
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		if like := zoneTransitions(zone, begin); zones[like] && !*wholeYear {
			continue
		} else {
			zones[like] = true
		}
		c := newCluster(t, begin)
		for _, y := range yearly {
			if !y.long || *wholeYear {
				c.put(y.name, sheaf.Periodic{Cron: y.cron, TimeZone: name, CatchUp: sheaf.CatchUpAll})
			}
		}
		started := c.runUntil(begin.AddDate(1, 0, 0), rand.New(rand.NewPCG(uint64(i), 0)))
		want := expectedStarts(zone, begin, c.now)
		for _, y := range yearly {
			if y.long && !*wholeYear {
				continue
			}
			if slices.Sort(started[y.name]); !slices.Equal(started[y.name], want[y.name]) {
				t.Errorf("%s in %s: %s", y.cron, name, difference(started[y.name], want[y.name]))
			}
			starts += len(want[y.name])
		}
	}
	t.Logf("%d starts; the clocks of all zones go in %d ways", starts, len(zones))
}

// zoneTransitions describes the clocks of a zone in the year after a time.
func zoneTransitions(zone *time.Location, from time.Time) string {
	var b strings.Builder
	for t, end := from.In(zone), from.AddDate(1, 0, 7); !t.IsZero() && t.Before(end); _, t = t.ZoneBounds() {
		_, offset := t.Zone()
		fmt.Fprintln(&b, t.Unix(), offset)
	}
	return b.String()
}

// runUntil leads until a time: on time, late, after days, and with leaders that do not know of the newest starts. It returns the
// scheduled times of the runs by job.
func (c *cluster) runUntil(until time.Time, random *rand.Rand) map[string][]int64 {
	c.t.Helper()
	started := map[string][]int64{}
	old := c.snap()
	for c.now.Before(until) {
		for x := range c.snap().Due() {
			c.now = time.UnixMilli(x.NextMs)
			break
		}
		switch random.IntN(20) {
		case 0:
			c.now = c.now.Add(time.Duration(random.IntN(60)) * time.Hour) // no leader; at most 100 starts are caught up
		case 1, 2, 3, 4:
			c.now = c.now.Add(time.Duration(random.IntN(90)) * time.Second)
		}
		if random.IntN(4) == 0 {
			c.lead(old) // it does not know yet that it was replaced
			c.collectRuns(started)
		}
		for c.lead(c.snap()) {
			c.collectRuns(started)
		}
		if random.IntN(3) == 0 {
			old = c.snap()
		}
	}
	return started
}

// collectRuns records the scheduled times of all runs, and deletes them.
func (c *cluster) collectRuns(started map[string][]int64) {
	c.t.Helper()
	c.cancelAll()
	for r := range c.snap().Runs() {
		started[r.Job.Name] = append(started[r.Job.Name], r.Standing.DueMs)
		if err := c.apply(fsm.NewCommand(&fsm.DeleteRun{Run: string(r.ID)})); err != nil {
			c.t.Fatal(err)
		}
	}
}

// expectedStarts returns the starts of yearly after one time until another, by following the clock of a zone.
func expectedStarts(zone *time.Location, from, to time.Time) map[string][]int64 {
	clockAt := func(t time.Time) time.Time {
		_, offset := t.In(zone).Zone()
		return t.Add(time.Duration(offset) * time.Second).UTC()
	}
	starts := map[string][]int64{}
	t := from.Truncate(quarter)
	latest := clockAt(t) // that the clock has shown so far
	for t = t.Add(quarter); !t.After(to); t = t.Add(quarter) {
		clock := clockAt(t)
		for _, y := range yearly {
			due := !y.fixed && y.shows(clock)
			for first := latest; y.fixed && first.Before(clock); {
				first = first.Add(quarter)
				due = due || y.shows(first)
			}
			if due {
				starts[y.name] = append(starts[y.name], t.UnixMilli())
			}
		}
		if clock.After(latest) {
			latest = clock
		}
	}
	return starts
}

// difference names the first start that is missing or too many.
func difference(started, want []int64) string {
	for i, t := range want {
		switch {
		case i >= len(started) || started[i] > t:
			return "no run for " + time.UnixMilli(t).UTC().Format(time.DateTime)
		case started[i] < t:
			return "a run too many for " + time.UnixMilli(started[i]).UTC().Format(time.DateTime)
		}
	}
	return "a run too many for " + time.UnixMilli(started[len(want)]).UTC().Format(time.DateTime)
}

// allZones returns the names of the time zones that Go embeds.
func allZones(t *testing.T) (names []string) {
	t.Helper()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	all, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer all.Close()
	for _, f := range all.File {
		if !strings.HasSuffix(f.Name, "/") {
			names = append(names, f.Name)
		}
	}
	return names
}
