package periodic

import (
	"encoding/json"
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

var starts = flag.Int("starts", 2000, "scheduled starts in TestEachStartOnce")

// cluster is a log with leaders that come and go.
type cluster struct {
	t     *testing.T
	m     *fsm.Machine
	index uint64
	now   time.Time
}

func newCluster(t *testing.T, now time.Time) *cluster {
	c := &cluster{t: t, m: fsm.New(state.New(&state.MemoryChunks{})), now: now}
	c.apply(fsm.NewCommand(&fsm.Bootstrap{ClusterId: "c", Region: "here"}))
	c.apply(fsm.NewCommand(&fsm.RaiseLevel{Level: level.Newest}))
	return c
}

func (c *cluster) snap() *state.Snapshot { return c.m.Store().Snapshot() }

func (c *cluster) apply(cmd *fsm.Command) error {
	c.t.Helper()
	cmd.TimeMs = c.now.UnixMilli()
	b, err := fsm.Encode(cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	c.index++
	reply, err := c.m.Apply(c.index, b)
	if err != nil {
		c.t.Fatal(err)
	}
	return reply.Err
}

func (c *cluster) put(name string, p sheaf.Periodic) {
	c.t.Helper()
	job := sheaf.Job{Name: name, Namespace: sheaf.DefaultNamespace, Count: 1, Retry: sheaf.Retry{Attempts: 1},
		Task: sheaf.Task{Driver: "mock"}, Periodic: &p}
	next, err := Next(&job, c.now)
	if err != nil {
		c.t.Fatal(err)
	}
	b, err := json.Marshal(job)
	if err != nil {
		c.t.Fatal(err)
	}
	if err := c.apply(fsm.NewCommand(&fsm.WriteStanding{Namespace: job.Namespace, Name: name,
		JobJson: b, NextMs: next.UnixMilli()})); err != nil {
		c.t.Fatal(err)
	}
}

// lead acts as a leader that sees snap at the present time, and reports whether it started or skipped anything.
func (c *cluster) lead(snap *state.Snapshot) bool {
	c.t.Helper()
	acted := false
	for x := range snap.Due() {
		if x.NextMs > c.now.UnixMilli() {
			break
		}
		cmd, err := Due(snap, x, c.now, func(j *sheaf.Job, t time.Time) (*sheaf.Job, error) { return JobForRun(j, t, "global") })
		if err != nil {
			c.t.Fatal(err)
		}
		if cmd == nil {
			continue // it waits
		}
		if len(cmd.JobJson) > 0 {
			cmd.Run = string(sheaf.NewRunID(x.Name))
		}
		acted = c.apply(fsm.NewCommand(cmd)) == nil || acted
	}
	return acted
}

// cancelAll cancels all runs.
func (c *cluster) cancelAll() {
	for r := range c.snap().LiveRuns() {
		if err := c.apply(fsm.NewCommand(&fsm.CancelRun{Run: string(r.ID)})); err != nil {
			c.t.Error(err)
		}
	}
}

// TestEachStartOnce: leaders die at random, lead at the same time, and act on old states. Each scheduled start still creates one run.
func TestEachStartOnce(t *testing.T) {
	const seed = 16
	random := seeded.Rand(seed, 0)
	begin := time.Date(2026, 3, 28, 0, 0, 0, 0, time.UTC)
	c := newCluster(t, begin)
	jobs := map[string]sheaf.Periodic{
		"often":  {Cron: "*/7 * * * *", CatchUp: sheaf.CatchUpAll},
		"berlin": {Cron: "30 2 * * *", TimeZone: "Europe/Berlin", CatchUp: sheaf.CatchUpAll},
		"apia":   {Cron: "0 */3 * * *", TimeZone: "Pacific/Apia", CatchUp: sheaf.CatchUpAll},
	}
	for name, p := range jobs {
		c.put(name, p)
	}
	started := map[string][]int64{}
	old := c.snap()
	for n := 0; n < *starts; {
		step := time.Duration(random.IntN(90)) * time.Second
		if random.IntN(50) == 0 {
			step = time.Duration(random.IntN(600)) * time.Minute // no leader
		}
		c.now = c.now.Add(step)
		c.lead(old) // a leader that does not know yet that it was replaced
		c.cancelAll()
		for c.lead(c.snap()) {
			c.cancelAll()
		}
		c.cancelAll()
		if random.IntN(3) == 0 {
			old = c.snap()
		}
		for r := range c.snap().Runs() {
			started[r.Job.Name] = append(started[r.Job.Name], r.Standing.DueMs)
			n++
			if err := c.apply(fsm.NewCommand(&fsm.DeleteRun{Run: string(r.ID)})); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, p := range jobs {
		s, err := cron.Parse(p.Cron, p.TimeZone)
		if err != nil {
			t.Fatal(err)
		}
		var want []int64
		for due := s.Next(begin); !due.After(c.now); due = s.Next(due) {
			want = append(want, due.UnixMilli())
		}
		slices.Sort(started[name])
		if !slices.Equal(started[name], want) {
			t.Errorf("%s: got %d starts, want %d", name, len(started[name]), len(want))
		}
	}
}

// TestCatchUp: after three days without a leader, the rule decides which starts are caught up.
func TestCatchUp(t *testing.T) {
	begin := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		rule, skipped string
		days          []int
	}{
		{sheaf.CatchUpNone, "3 missed while no leader could make them", nil},
		{"", "2 missed while no leader could make them", []int{4}},
		{sheaf.CatchUpAll, "", []int{2, 3, 4}},
	} {
		c := newCluster(t, begin)
		c.put("daily", sheaf.Periodic{Cron: "@daily", CatchUp: tt.rule})
		c.now = begin.AddDate(0, 0, 3)
		for c.lead(c.snap()) {
			c.cancelAll()
		}
		var days []int
		for r := range c.snap().Runs() {
			days = append(days, time.UnixMilli(r.Standing.DueMs).UTC().Day())
		}
		slices.Sort(days)
		x, skipped := c.snap().Standing(sheaf.DefaultNamespace, "daily"), ""
		if len(x.Skipped) > 0 {
			skipped = x.Skipped[0].Reason
		}
		if !slices.Equal(days, tt.days) || skipped != tt.skipped || time.UnixMilli(x.NextMs).UTC().Day() != 5 {
			t.Errorf("catch_up %q: got days %v, skipped %q, next %v; want %v, %q and day 5",
				tt.rule, days, skipped, time.UnixMilli(x.NextMs), tt.days, tt.skipped)
		}
	}
}

// TestLateStartsWait: a late start writes nothing to the log while an earlier run is active.
func TestLateStartsWait(t *testing.T) {
	c := newCluster(t, time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC))
	c.put("daily", sheaf.Periodic{Cron: "@daily", CatchUp: sheaf.CatchUpAll})
	c.now = c.now.AddDate(0, 0, 3)
	c.lead(c.snap())
	written := c.index
	if c.lead(c.snap()) || c.index != written {
		t.Errorf("got %d entries while the first run was active, want 0", c.index-written)
	}
	if c.cancelAll(); !c.lead(c.snap()) {
		t.Error("got no start after the first run ended, want the second late one")
	}
}
