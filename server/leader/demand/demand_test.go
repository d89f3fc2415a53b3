package demand

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func TestCompute(t *testing.T) {
	pool := func(name string, cores int) sheaf.Pool {
		return sheaf.Pool{Name: name, Max: 100, Lifetime: sheaf.Duration(time.Hour), Node: sheaf.PoolNode{Cores: cores, Memory: 1 << 34}}.
			WithDefaults()
	}
	node := func(id sheaf.NodeID, poolName string, cores int) *sheaf.Node {
		n := pool(poolName, cores).Template()
		if n.ID = id; poolName == "" {
			n.Transient = nil
		}
		return n
	}
	type assigned = map[sheaf.NodeID]int
	type reports = map[string]sheaf.LauncherReport
	failing, paused := sheaf.LauncherReport{Failures: 1}, sheaf.LauncherReport{Failures: 5, Paused: true}
	type run struct {
		Work
		cores, limit int
		edit         func(*sheaf.Job)
		broken       string // a pool that cannot prepare it
	}
	lasting := []*sheaf.Node{node("l", "", 2)}
	for name, tt := range map[string]struct {
		nodes    []*sheaf.Node
		runs     []run
		noHolder bool
		reports  reports
		quota    int64  // cores
		a, b     int    // needed nodes of 4 and of 16 cores
		reason   string // of pool a against the last run
		mismatch bool
	}{
		"nothing":            {},
		"rounds up":          {runs: []run{{Work: Work{Ready: 9}}}, a: 3},
		"runs share a node":  {runs: []run{{Work: Work{Ready: 2}}, {Work: Work{Ready: 1}, cores: 2}}, a: 1},
		"first that matches": {runs: []run{{Work: Work{Ready: 3}, cores: 8}}, b: 2, reason: "needs 8 cores"},
		"fits no template":   {runs: []run{{Work: Work{Ready: 3}, cores: 32}}, reason: "needs 32 cores"},
		"parallelism":        {runs: []run{{Work: Work{Ready: 99}, limit: 5}}, a: 2},
		"quota":              {runs: []run{{Work: Work{Ready: 3}}, {Work: Work{Ready: 99}}}, quota: 5, a: 2},
		"quota reached":      {nodes: lasting, runs: []run{{Work: Work{Ready: 9, Assigned: assigned{"l": 2}}}}, quota: 2, reason: "quota"},
		"lasting has room":   {nodes: lasting, runs: []run{{Work: Work{Ready: 2}}}, reason: "have room"},
		"room is used once":  {nodes: lasting, runs: []run{{Work: Work{Ready: 2}}, {Work: Work{Ready: 4}}}, a: 1},
		"later run runs":     {nodes: lasting, runs: []run{{Work: Work{Ready: 1}}, {Work: Work{Assigned: assigned{"l": 2}}}}, a: 1},
		"queued on lasting":  {nodes: lasting, runs: []run{{Work: Work{Assigned: assigned{"l": 4}}}}, a: 1},
		"split from zero":    {runs: []run{{Work: Work{Kind: scheduler.Split, Ready: 1}}}, a: 1},
		"split on lasting":   {nodes: lasting, runs: []run{{Work: Work{Kind: scheduler.Split, Ready: 1}}}, reason: "have room"},
		"no holder":          {noHolder: true, runs: []run{{Work: Work{Ready: 9}}}, reason: NoHolder},
		"cannot be prepared": {runs: []run{{Work: Work{Ready: 9}, broken: "a"}}, b: 1, reason: "no image"},
		"launches fail":      {runs: []run{{Work: Work{Ready: 17}}}, reports: reports{"a": failing}, a: 1, b: 2, reason: "launches fail"},
		"paused":             {runs: []run{{Work: Work{Ready: 17}}}, reports: reports{"a": paused}, b: 2, reason: "launches fail"},
		"all launches fail":  {runs: []run{{Work: Work{Ready: 17}}}, reports: reports{"a": failing, "b": failing}, a: 5},
		"other namespace":    {runs: []run{{Work: Work{Ready: 1}, edit: func(j *sheaf.Job) { j.Namespace = "x" }}}, reason: "namespace"},
		"outlasts a node": {runs: []run{{Work: Work{Ready: 1}, edit: func(j *sheaf.Job) { j.Task.Timeout = 1 << 50 }}},
			reason: "timeout"},
		"running stays": {nodes: []*sheaf.Node{node("t", "b", 16)}, runs: []run{{Work: Work{Assigned: assigned{"t": 3}}}}, b: 1},
		"node is too small": {nodes: []*sheaf.Node{node("t", "a", 1)}, runs: []run{{Work: Work{Ready: 1}, cores: 2}}, a: 1,
			mismatch: true},
		"parallelism reached": {nodes: lasting, runs: []run{{Work: Work{Ready: 9, Assigned: assigned{"l": 2}}, limit: 2}},
			reason: "parallelism"},
		"held": {nodes: []*sheaf.Node{node("t", "a", 4)}, runs: []run{{Work: Work{Assigned: assigned{"t": 8}, Blocked: "held"}}}, a: 1,
			reason: "held"},
	} {
		c := Cluster{Pools: []sheaf.Pool{pool("a", 4), pool("b", 16)}, Nodes: map[sheaf.NodeID]*sheaf.Node{}, HasHolder: !tt.noHolder,
			LogLevel: level.Pools}
		c.Reports = tt.reports
		if tt.quota > 0 {
			c.Quotas = map[string]state.Quota{sheaf.DefaultNamespace: {Limit: state.Amounts{state.Cores: tt.quota * 1000}}}
		}
		var nodes []scheduler.Node
		for _, n := range tt.nodes {
			c.Nodes[n.ID], nodes = n, append(nodes, scheduler.Node{Node: n, Joined: true})
		}
		var last sheaf.RunID
		for _, r := range tt.runs {
			last += "r"
			r.Run, r.Job = last, &sheaf.Job{Namespace: sheaf.DefaultNamespace,
				Task: sheaf.Task{Driver: "exec", Resources: sheaf.Resources{Cores: cmp.Or(r.cores, 1)}}}
			if r.edit != nil {
				r.edit(r.Job)
			}
			r.Limit, r.Nodes = func(int) int { return r.limit }, func() []scheduler.Node { return nodes }
			r.PrepareError = func(pool string) string { return map[string]string{r.broken: "no image"}[pool] }
			c.Work = append(c.Work, r.Work)
		}
		got := Compute(c)
		a, reason := got["a"], got["a"].Excluded[last]
		if a.Needed != tt.a || got["b"].Needed != tt.b || (len(a.Mismatch) > 0) != tt.mismatch {
			t.Errorf("%s: got %d and %d nodes, mismatch %v; want %d and %d, %v", name, a.Needed, got["b"].Needed, a.Mismatch, tt.a, tt.b,
				tt.mismatch)
		}
		if !strings.Contains(reason, tt.reason) || (reason == "") != (tt.reason == "") {
			t.Errorf("%s: got reason %q, want %q", name, reason, tt.reason)
		}
	}
}

func TestOnlySettledWidthsCount(t *testing.T) {
	pool := sheaf.Pool{Name: "a", Max: 100, Node: sheaf.PoolNode{Cores: 4, Memory: 1 << 34}}.WithDefaults()
	lasting := pool.Template()
	lasting.ID, lasting.Transient = "l", nil
	job := &sheaf.Job{Namespace: sheaf.DefaultNamespace,
		Task: sheaf.Task{Driver: "exec", Resources: sheaf.Resources{CPU: lasting.Resources.CPU / 40, Unstated: []string{"cpu"}}}}
	for isSettled, want := range map[bool]int{false: 0, true: 5} {
		nodes := []scheduler.Node{{Node: lasting, Joined: true, Slots: 4, Width: scheduler.Width{IsMeasured: true, IsSettled: isSettled}}}
		work := Work{Run: "r", Job: job, Ready: 16, Assigned: map[sheaf.NodeID]int{"l": 8}, Limit: func(int) int { return 0 },
			Nodes: func() []scheduler.Node { return nodes }, PrepareError: func(string) string { return "" }}
		got := Compute(Cluster{Pools: []sheaf.Pool{pool}, Nodes: map[sheaf.NodeID]*sheaf.Node{"l": lasting}, HasHolder: true,
			LogLevel: level.Newest, Work: []Work{work}})
		if got["a"].Needed != want {
			t.Errorf("settled %v: got %d nodes, want %d", isSettled, got["a"].Needed, want)
		}
	}
}
