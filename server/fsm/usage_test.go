package fsm_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func scriptWithUsage(t *testing.T, lines string) *script {
	s := newScript(t)
	for line := range strings.SplitSeq("bootstrap c1 here; level 8; node n; node m; "+lines, "; ") {
		s.line(line)
	}
	return s
}

// TestUsageCountsAttempts covers the ways in which an attempt ends. Each result of a script has 10 ms.
func TestUsageCountsAttempts(t *testing.T) {
	for lines, want := range map[string][4]int64{ // with a result, lost, stopped, stopped with their time
		"result r n 0@1=ok; result r n 0@1=ok":                     {1, 0, 0},
		"result r n 0@1=exit:1; result r n 0@1=exit:1":             {1, 0, 0},
		"result r n 0@1=stopped":                                   {1, 0, 0},
		"result r n 0@1=prepare":                                   {0, 0, 0},
		"free n r 0@1":                                             {0, 0, 0},
		"gone n r 0@1":                                             {0, 1, 0},
		"lost n; result r n 0@1=ok":                                {0, 2, 0},
		"cancel r; cancel r; result r n 0@1=ok":                    {0, 0, 2, 1},
		"cancel r; result r n 0@1=stopped; result r n 0@1=stopped": {0, 0, 2, 1},
		"cancel r; result r m 0@1=stopped; result r n 0@2=stopped": {0, 0, 2, 0},
		"result r n 0@1=exit:1; cancel r; result r n 0@1=exit:1":   {1, 0, 1, 0},
		"result r n 0@1=exit:2":                                    {1, 0, 1},
		"place r m 0 backup; result r m 0@2=ok; result r n 0@1=ok": {1, 0, 1},
	} {
		u := scriptWithUsage(t, "job r count=2 exit=2:fail_job; place r n 0-1; "+lines).snap().Run("r").Totals
		if got := [4]int64{u.Attempts, u.Lost, u.Stopped, u.DurationMs/10 - u.Attempts}; got != want {
			t.Errorf("%s: got %v in %d ms, want %v", lines, got, u.DurationMs, want)
		}
	}
}

// TestUsageCountsPreemptions: preempted attempts looked like failed ones.
func TestUsageCountsPreemptions(t *testing.T) {
	for lines, want := range map[string][2]int64{ // attempts, and the preempted ones among them
		"result r n 0@1=preempted; result r n 0@1=preempted; result r n 1@1=exit:1": {2, 1},
		"result r n 0@1=stopped":             {1, 0},
		"cancel r; result r n 0@1=preempted": {0, 0},
	} {
		u := scriptWithUsage(t, "job r count=2; place r n 0-1; "+lines).snap().Run("r").Totals
		if got := [2]int64{u.Attempts, u.Preempted}; got != want {
			t.Errorf("%s: got %v, want %v", lines, got, want)
		}
	}
}

// TestUsageIsPartial: a run from before level 8 shows no totals, and a share is charged only in its home region.
func TestUsageIsPartial(t *testing.T) {
	s := newScript(t)
	for line := range strings.SplitSeq("bootstrap c1 here; level 7; node n; job r count=2; place r n 0-1; result r n 0@1=ok; level 8; "+
		"result r n 1@1=ok; job s share=eu:5; assign s 5 0@1; place s n 0; result s n 0@257=ok", "; ") {
		s.line(line)
	}
	var sum sheaf.UsageTotals
	for u := range s.snap().DailyUsage() {
		sum.Add(u.Totals)
	}
	if got := s.snap().Run("r").Stub().Totals; got != nil || sum.Attempts != 1 || sum.Runs != 0 ||
		s.snap().Run("s").Counts().Succeeded != 1 {
		t.Errorf("got totals %+v and sums %+v, want none and one attempt", got, sum)
	}
}

func TestDailyUsageIsBounded(t *testing.T) {
	s, runs := scriptWithUsage(t, "time +48h"), int64(0)
	submit := func(submitter string) {
		runs++
		job := &fsm.RegisterJob{Run: fmt.Sprint("r", runs), Submitter: submitter, JobJson: []byte(`{"count":1,"retry":{"attempts":1}}`)}
		if r := s.apply(fsm.NewCommand(job)); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	check := func(wantRows int, want map[string]int64) {
		t.Helper()
		rows, total, got := 0, int64(0), map[string]int64{}
		for u := range s.snap().DailyUsage() {
			rows, total = rows+1, total+u.Totals.Runs
			got[fmt.Sprint(u.Day, u.Submitter)] = u.Totals.Runs
		}
		for key, n := range want {
			if got[key] != n || rows != wantRows || total != runs {
				t.Errorf("got %d runs of %s and %d in %d sums, want %d and %d in %d", got[key], key, total, rows, n, runs, wantRows)
			}
		}
	}
	for i := range state.MaxDailySubmitters + 3 {
		submit(fmt.Sprint("u", i))
	}
	submit("u0")
	check(state.MaxDailySubmitters+1, map[string]int64{"2u0": 2, "2other": 3})
	for range state.UsageDays - 1 {
		s.line("time +48h")
		submit("")
	}
	check(state.MaxDailySubmitters+state.UsageDays, map[string]int64{"2u0": 2, "4anonymous": 1})
	for range 2 {
		s.line("time +24h")
		submit("late")
	}
	check(1+state.UsageDays, map[string]int64{"0other": state.MaxDailySubmitters + 5, "4anonymous": 0, "6anonymous": 1})
}

func TestStandingSubmitter(t *testing.T) {
	s := scriptWithUsage(t, "time +0s")
	apply := func(line, submitter string) {
		f := strings.Fields(line)
		c := s.command(f, func(i int) string { return append(f, "", "", "")[i] })
		if put := c.GetWriteStanding(); put != nil {
			put.Submitter = submitter
		} else {
			c.GetStartStanding().Submitter = submitter
		}
		if r := s.apply(c); r.Err != nil {
			t.Fatalf("%s: %v", line, r.Err)
		}
	}
	apply("standing put nightly 2000000", "ada")
	apply("start nightly a due=2000000 next=3000000", "")
	apply("start nightly b", "bob")
	apply("start nightly c", "")
	for run, want := range map[sheaf.RunID]string{"a": "ada", "b": "bob", "c": ""} {
		if got := s.snap().Run(run).Submitter; got != want {
			t.Errorf("run %s: got submitter %q, want %q", run, got, want)
		}
	}
}

func TestReservedUsage(t *testing.T) {
	need := sheaf.Resources{CPU: 100, Cores: 2, Memory: 3 << 29, Devices: []sheaf.Device{{Count: 1}, {Count: 3}}}
	u := sheaf.UsageTotals{DurationMs: 1_800_000}.WithReserved(need)
	if got, want := [3]float64{u.CoreHours(), u.GiBHours(), u.DeviceHours()}, [3]float64{1, 0.75, 2}; got != want {
		t.Errorf("got %v hours, want %v", got, want)
	}
	u.Add(sheaf.UsageTotals{DurationMs: math.MaxInt64 / 2}.WithReserved(need))
	if u.MemoryMiBMs != math.MaxInt64 {
		t.Errorf("got %d after an overflow, want the highest int64", u.MemoryMiBMs)
	}
}

// TestRestartsCountOnce: the home charges what a region has restarted since its last report, and believes no client.
func TestRestartsCountOnce(t *testing.T) {
	s := scriptWithUsage(t, "region eu c-eu; job r count=5 regions=eu:4,us:1 home=us; place r region.eu 0-3; place r n 4")
	for _, tt := range []struct {
		line           string
		restarts, want int64
	}{{"region.eu 0@1=ok", 2, 3}, {"region.eu 0@1=ok", 2, 3}, {"region.eu 1@1=ok", 3, 5}, {"region.eu 2@1=ok", 1, 7}, {"n 4@1=ok", 9, 8}} {
		f := strings.Fields("result r " + tt.line)
		c := s.command(f, func(i int) string { return append(f, "", "", "")[i] })
		c.GetCommitPartitions().Results[0].Restarts = &wire.Restarts{Attempts: tt.restarts, DurationMs: 10 * tt.restarts}
		s.apply(c)
		if got := s.snap().Run("r").Totals; got.Attempts != tt.want || got.DurationMs != 10*tt.want {
			t.Errorf("%s with %d restarts: got %+v, want %d attempts of 10 ms", tt.line, tt.restarts, got, tt.want)
		}
	}
}

func TestPauseByManagement(t *testing.T) {
	s := scriptWithUsage(t, "standing put nightly 2000000")
	for _, tt := range []struct {
		line               string
		management, paused bool
	}{
		{"pause nightly", true, true}, {"resume nightly 3000000", false, true}, {"pause nightly", false, true},
		{"put nightly 2000000 replace", false, true}, {"resume nightly 3000000", false, true}, {"resume nightly 3000000", true, false},
		{"pause nightly", false, true}, {"resume nightly 3000000", false, false},
		{"pause nightly", true, true}, {"delete nightly", false, true}, {"delete nightly", true, false},
	} {
		f := strings.Fields("standing " + tt.line)
		c := s.writeStanding(func(i int) string { return append(f, "", "", "")[i] })
		c.GetWriteStanding().Management = tt.management
		err := s.apply(c).Err
		x := s.snap().Standing(sheaf.DefaultNamespace, "nightly")
		got := x != nil && x.Paused
		if got != tt.paused || (err != nil) != (got && (f[1] == "resume" || f[1] == "delete")) {
			t.Errorf("%+v: got paused %v and the error %v", tt, got, err)
		}
	}
}
