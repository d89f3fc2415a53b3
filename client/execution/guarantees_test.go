package execution

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

func TestGuarantee(t *testing.T) {
	gpu := func(s *Spec) { s.Limits.Devices = []sheaf.Device{{Name: "x/gpu", Count: 1}} }
	for name, tt := range map[string]struct {
		cpu     int64 // of the owner's tasks; the node has 4
		gpu     bool
		covered map[string]uint32
		want    string // the runs that are stopped; r3 is the youngest, and r1 has the only GPU
	}{
		"the youngest":             {cpu: 1, covered: map[string]uint32{"owner": 2}, want: "[r2 r3]"},
		"several for one":          {cpu: 3, covered: map[string]uint32{"owner": 1}, want: "[r1 r2 r3]"},
		"guaranteed work stays":    {cpu: 1, covered: map[string]uint32{"owner": 1, "r3": 1}, want: "[r2]"},
		"only what frees a device": {cpu: 1, gpu: true, covered: map[string]uint32{"owner": 2}, want: "[r1]"},
		"nothing in vain":          {cpu: 4, covered: map[string]uint32{"owner": 1, "r0": 1}, want: "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			c := New(NewAccountant(Need{CPU: 4}, 0))
			c.Welcome(&wire.Welcome{LeaseMs: 60_000}, t0)
			c.SetDevices([]Device{{Names: []string{"x/gpu=0"}, NodeDevice: sheaf.NodeDevice{Kind: "x/gpu", Count: 1}}})
			now := t0
			add := func(id string, cpu int64, hasGPU bool, count uint32) {
				s := spec(id)
				if s.Need.CPU = cpu; hasGPU {
					gpu(&s)
				}
				now = now.Add(time.Millisecond)
				addPreparedRun(c, s, count, now)
				effects(c, now)
			}
			for i := range 4 {
				add(fmt.Sprint("r", i), 1, i == 1, 1)
			}
			add("another", 1, false, 9) // it would come before the owner
			add("owner", tt.cpu, tt.gpu, 9)
			g := &wire.Guarantees{}
			for run, n := range tt.covered {
				g.Runs = append(g.Runs, &wire.Guarantees_Run{Run: run, Executions: n})
			}
			c.Guarantee(g, now)
			c.Guarantee(g, now)
			victims, stopped := effects(c, now).Stop, []string{}
			for _, e := range victims {
				stopped = append(stopped, string(e.Run.ID))
			}
			if slices.Sort(stopped); fmt.Sprint(stopped) != tt.want {
				t.Fatalf("got %v stopped, want %s", stopped, tt.want)
			}
			for e := range c.live {
				if capped := e.Grace(time.Hour) == MaxPreemptionGrace; capped != slices.Contains(victims, e) || e.Grace(1) != 1 {
					t.Errorf("run %s: got the grace %v, want a cap only for preempted tasks", e.Run.ID, e.Grace(time.Hour))
				}
			}
			var started []*Execution
			for _, e := range victims {
				if exit(c, e); !e.Result.Stopped() || e.Result.Failure != sheaf.FailPreempted {
					t.Errorf("got the result %+v, want a preemption", e.Result)
				}
				started = append(started, effects(c, now).Start...)
			}
			if len(victims) > 0 && len(started) == 0 ||
				slices.ContainsFunc(started, func(e *Execution) bool { return e.Run.ID != "owner" }) {
				t.Errorf("got %d starts, want some, and only of the owner", len(started))
			}
		})
	}
}

// TestGuaranteeKeepsSpace: a borrower began in each gap between two guaranteed executions, and was preempted again.
func TestGuaranteeKeepsSpace(t *testing.T) {
	c := New(NewAccountant(Need{CPU: 2}, 0))
	c.Welcome(&wire.Welcome{LeaseMs: 60_000}, t0)
	add := func(id string, count uint32) *Execution {
		s := spec(id)
		s.Need.CPU = 1
		addPreparedRun(c, s, count, t0)
		return effects(c, t0).Start[0]
	}
	owner, borrower := add("owner", 1), add("borrower", 9)
	c.Guarantee(&wire.Guarantees{Runs: []*wire.Guarantees_Run{{Run: "owner", Executions: 1, KeepSpace: true}}}, t0)
	exit(c, owner)
	if got := len(effects(c, t0).Start); got != 0 {
		t.Errorf("in the guaranteed space: got %d starts, want none", got)
	}
	exit(c, borrower)
	if got := len(effects(c, t0).Start); got != 1 {
		t.Errorf("in the borrower's space: got %d starts, want 1", got)
	}
	if got := len(effects(c, t0.Add(guaranteeTimeout)).Start); got != 1 {
		t.Errorf("once the leader no longer claims it: got %d starts, want 1", got)
	}
}

// TestGuaranteeYieldsToOwnWideRun: a team's stream of small tasks kept its own task for the whole node out forever.
func TestGuaranteeYieldsToOwnWideRun(t *testing.T) {
	for namespace, want := range map[string]sheaf.RunID{"team": "wide", "other": "stream"} {
		c := New(NewAccountant(Need{CPU: 2}, 0))
		c.Welcome(&wire.Welcome{LeaseMs: 60_000}, t0)
		add := func(id, namespace string, cpu int64) []*Execution {
			s := spec(id)
			s.Namespace, s.Need.CPU = namespace, cpu
			addPreparedRun(c, s, 9, t0)
			return slices.Clone(effects(c, t0).Start)
		}
		running := add("stream", "team", 1)
		add("wide", namespace, 2)
		exit(c, running[0])
		running[0] = effects(c, t0).Start[0]

		now := t0.Add(2 * starvationTimeout)
		g := &wire.Guarantees{Runs: []*wire.Guarantees_Run{{Run: "stream", Executions: 1, KeepSpace: true}}}
		exit(c, running[0])
		exit(c, running[1])
		c.Guarantee(g, now)
		if started := effects(c, now).Start; len(started) == 0 || started[0].Run.ID != want {
			t.Errorf("a wide run of namespace %s: got the starts %v, want one of %s", namespace, started, want)
		}
		if c.Guarantee(g, now); len(effects(c, now).Stop) > 0 {
			t.Errorf("a wide run of namespace %s: got a preemption, want none", namespace)
		}
	}
}
