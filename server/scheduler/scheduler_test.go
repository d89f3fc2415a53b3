package scheduler_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// node returns a healthy node with capacity for ten of job's executions.
func node(id string, change ...func(*scheduler.Node)) scheduler.Node {
	n := scheduler.Node{Joined: true, Node: &sheaf.Node{
		ID: sheaf.NodeID(id), Status: sheaf.NodeReady, Eligible: true, Session: 1,
		Resources: sheaf.Resources{CPU: 1000, Memory: 10 << 30, Disk: 10 << 30, Pids: 10_000},
		Drivers:   []sheaf.NodeDriver{{Name: "wasm", Healthy: true}},
		Sources:   []sheaf.NodeSource{{Scheme: "file", Root: "/data"}},
	}}
	for _, c := range change {
		c(&n)
	}
	return n
}

func job(change ...func(*sheaf.Job)) *sheaf.Job {
	j := &sheaf.Job{Name: "j", Count: 1,
		Task: sheaf.Task{Driver: "wasm", Resources: sheaf.Resources{CPU: 100, Memory: 1 << 30, Disk: 1 << 30, Pids: 100}}}
	for _, c := range change {
		c(j)
	}
	return j
}

func reads(source string) func(*sheaf.Job) {
	return func(j *sheaf.Job) { j.Inputs = append(j.Inputs, sheaf.Input{Name: "in", Source: source, Mount: "/in"}) }
}

func upTo(n int) sheaf.Ranges { return sheaf.Ranges{{First: 0, Last: n - 1}} }

// shared marks the node's directory as the same on every node.
func shared(n *scheduler.Node) {
	n.Sources = []sheaf.NodeSource{{Scheme: "file", Root: "/data", Shared: true}}
}

func TestFilterReasons(t *testing.T) {
	for _, c := range []struct {
		name string
		node func(*scheduler.Node)
		job  func(*sheaf.Job)
		code scheduler.Code
		text string
	}{
		{"down", func(n *scheduler.Node) { n.Status = sheaf.NodeDown }, nil, scheduler.Down, "is down"},
		{"suspected", func(n *scheduler.Node) { n.Suspected = true }, nil, scheduler.Down, "gossip"},
		{"ineligible", func(n *scheduler.Node) { n.Eligible = false }, nil, scheduler.Ineligible, "ineligible"},
		{"joining", func(n *scheduler.Node) { n.Joined = false }, nil, scheduler.Joining, "not connected"},
		{"outdated", func(n *scheduler.Node) { n.Outdated = true }, nil, scheduler.Outdated, "upgrade it"},
		{"driver", nil, func(j *sheaf.Job) { j.Task.Driver = "nope" }, scheduler.NoDriver, `"nope"`},
		{"unhealthy driver", func(n *scheduler.Node) {
			n.Drivers[0].Healthy, n.Drivers[0].Reason = false, "no socket"
		}, nil, scheduler.Unhealthy, "no socket"},
		{"source", nil, reads("s3://bucket/x"), scheduler.NoSource, "s3://"},
		{"directory", nil, reads("file:///database"), scheduler.NoSource, "/database"},
		{"cpu", nil, func(j *sheaf.Job) { j.Task.Resources.CPU = 4000 }, scheduler.CPU, "needs 4000 MHz of cpu, the node has 1000 MHz"},
		{"memory", nil, func(j *sheaf.Job) { j.Task.Resources.Memory = 7 << 60 }, scheduler.Memory, "the node has 10GiB"},
		{"disk", nil, func(j *sheaf.Job) { j.Task.Resources.Disk = 1 << 40 }, scheduler.Disk, "1TiB of disk"},
		{"pids", nil, func(j *sheaf.Job) { j.Task.Resources.Pids = 99_999 }, scheduler.Pids, "99999 pids"},
		{"refuses", func(n *scheduler.Node) { n.RejectReason = "disk is full" }, nil, scheduler.Rejecting, "disk is full"},
		{"prepare", func(n *scheduler.Node) { n.PrepareError = "no such image" }, nil, scheduler.Prepare, "no such image"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, j := node("a"), job()
			if c.node != nil {
				c.node(&n)
			}
			if c.job != nil {
				c.job(j)
			}
			plan := scheduler.Schedule(scheduler.Request{Job: j, Ready: upTo(1), Nodes: []scheduler.Node{n}})
			if len(plan.Placements) != 0 || plan.Unplaced != 1 || plan.Explanation.Feasible != 0 {
				t.Fatalf("got %+v, want no placement", plan)
			}
			r := plan.Explanation.Reasons
			if len(r) != 1 || r[0].Code != c.code || !strings.Contains(r[0].Text, c.text) || len(r[0].Nodes) != 1 {
				t.Errorf("got reasons %+v, want one of code %s with %q", r, c.code, c.text)
			}
		})
	}
}

// count returns how many partitions each node got.
func count(p scheduler.Plan) map[sheaf.NodeID]int {
	m := map[sheaf.NodeID]int{}
	for _, x := range p.Placements {
		m[x.Node] += x.Partitions.Len()
	}
	return m
}

func TestSpread(t *testing.T) {
	busy := func(load float64) func(*scheduler.Node) { return func(n *scheduler.Node) { n.Load = load } }
	cached := func(bytes int64) func(*scheduler.Node) { return func(n *scheduler.Node) { n.CachedBytes = bytes } }
	for _, c := range []struct {
		name  string
		ready int
		nodes []scheduler.Node
		want  string
	}{
		{"small runs are spread", 4, []scheduler.Node{node("a"), node("b")}, "map[a:2 b:2]"},
		{"one partition", 1, []scheduler.Node{node("a"), node("b")}, "map[a:1]"},
		{"idle node first", 5, []scheduler.Node{node("a", busy(1)), node("b")}, "map[b:5]"},
		{"then both", 15, []scheduler.Node{node("a", busy(1)), node("b")}, "map[a:3 b:12]"},
		{"many fill slots and lookahead", 1000, []scheduler.Node{node("a"), node("b")}, "map[a:20 b:20]"},
		{"a fast node gets a second's work", 1000, []scheduler.Node{node("a", func(n *scheduler.Node) { n.Rate = 300 })}, "map[a:310]"},
		{"a node with enough work gets none", 1000, []scheduler.Node{node("a", func(n *scheduler.Node) { n.Assigned = 15 }), node("b")},
			"map[b:20]"},
		{"a node that fails everything is throttled", 1000,
			[]scheduler.Node{node("a", func(n *scheduler.Node) { n.Failed = 40 }), node("b")}, "map[a:1 b:20]"},
		{"the node with the data first", 2, []scheduler.Node{node("a"), node("b", cached(1<<30))}, "map[b:2]"},
		{"locality is only a preference", 5, []scheduler.Node{node("a"), node("b", cached(1<<30))}, "map[a:1 b:4]"},
		{"less of the data, less of the work", 10, []scheduler.Node{node("a", cached(1<<20)), node("b", cached(1<<30))}, "map[a:4 b:6]"},
		{"data does not make up for a busy node", 5, []scheduler.Node{node("a"), node("b", cached(1<<30), busy(1))}, "map[a:5]"},
		{"a failing node comes last", 3, []scheduler.Node{node("a", penalizeFailing(0.2, 0)), node("b")}, "map[b:3]"},
		{"a failing node gets the overflow", 13, []scheduler.Node{node("a", penalizeFailing(0.2, 0)), node("b")}, "map[a:1 b:12]"},
		{"a failing node gets no lookahead", 1000, []scheduler.Node{node("a", penalizeFailing(0.2, 0)), node("b")}, "map[a:8 b:20]"},
		{"an unreliable node is throttled", 1000, []scheduler.Node{node("a", penalizeFailing(0.97, 0)), node("b")}, "map[a:1 b:20]"},
		{"no work during a cooldown", 1000, []scheduler.Node{node("a", penalizeFailing(0.97, time.Second)), node("b")}, "map[b:20]"},
		{"no cooldown for the only node", 1000, []scheduler.Node{node("a", penalizeFailing(0.97, time.Second))}, "map[a:1]"},
		{"no cooldown if all nodes are unreliable", 1000,
			[]scheduler.Node{node("a", penalizeFailing(0.97, time.Second)), node("b", penalizeFailing(0.97, time.Minute))},
			"map[a:1 b:1]"},
		{"the run's own successes override the failure rate", 1000,
			[]scheduler.Node{node("a", penalizeFailing(0.97, time.Second), func(n *scheduler.Node) { n.Succeeded = 20 }), node("b")},
			"map[a:20 b:20]"},
		{"measured slots count", 1000, []scheduler.Node{node("a", func(n *scheduler.Node) { n.Slots = 3 })}, "map[a:6]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			plan := scheduler.Schedule(scheduler.Request{Job: job(), Ready: upTo(c.ready), Nodes: c.nodes})
			if got := fmt.Sprint(count(plan)); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// penalizeFailing gives a node a failure rate and a cooldown.
func penalizeFailing(rate float64, cooldown time.Duration) func(*scheduler.Node) {
	return func(n *scheduler.Node) { n.FailureRate, n.AvoidReason, n.Cooldown = rate, "9 of 10 failed", cooldown }
}

// TestAvoidedNodes: the plan says why a node gets nothing and when it may get more. A split or a second attempt does
// not go to a node on which most executions fail.
func TestAvoidedNodes(t *testing.T) {
	r := scheduler.Request{Job: job(), Ready: upTo(100),
		Nodes: []scheduler.Node{node("a", penalizeFailing(0.9, 3*time.Second)), node("b", penalizeFailing(0.9, 2*time.Second)), node("c")}}
	plan := scheduler.Schedule(r)
	if plan.RetryAfter != 2*time.Second || !strings.Contains(plan.Explanation.Text(), "2 nodes: is in a cooldown") {
		t.Errorf("got a retry after %v (%s), want 2s because of the cooldown", plan.RetryAfter, plan.Explanation.Text())
	}
	if p := plan.Explanation.Preferred; len(p) != 1 || p[0].Code != scheduler.Failing || len(p[0].Nodes) != 2 ||
		p[0].Text != "other nodes are preferred: 9 of 10 failed" {
		t.Errorf("got preferences %+v, want one about 2 failing nodes", p)
	}
	if feasible := scheduler.BackupCandidates(r); len(feasible) != 1 || feasible["c"] == 0 {
		t.Errorf("got backup candidates %v, want only c", feasible)
	}
	r.Ready = upTo(5)
	if plan := scheduler.Schedule(r); plan.Unplaced != 0 || plan.RetryAfter != 0 {
		t.Errorf("got %d unplaced and a retry after %v, want neither", plan.Unplaced, plan.RetryAfter)
	}
	r.Kind = scheduler.Split
	r.Nodes[2].Load = 5
	if plan := scheduler.Schedule(r); plan.Placements[0].Node != "c" {
		t.Errorf("got the split on %v, want node c", plan.Placements)
	}
}

func TestExplainDataLocality(t *testing.T) {
	nodes := []scheduler.Node{node("a"), node("b", func(n *scheduler.Node) { n.CachedBytes = 3 << 30 })}
	for kind, want := range map[scheduler.Kind]string{scheduler.Partitions: "near [b] is preferred: it has 3GiB from",
		scheduler.Merge: ""} {
		var got string
		for _, r := range scheduler.Schedule(scheduler.Request{Job: job(), Kind: kind, Ready: upTo(1), Nodes: nodes}).
			Explanation.Preferred {
			got += fmt.Sprint(r.Code, " ", r.Nodes, " ", r.Text)
		}
		if !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("kind %d: got %q, want %q", kind, got, want)
		}
	}
}

func TestRetriesPreferAnotherNode(t *testing.T) {
	r := scheduler.Request{Job: job(func(j *sheaf.Job) { j.Retry.OtherNode = true }), Ready: upTo(6),
		Retries: []scheduler.Retry{{Range: sheaf.Range{First: 0, Last: 1}, Node: "a"}, {Range: sheaf.Range{First: 4, Last: 4}, Node: "b"}},
		Nodes:   []scheduler.Node{node("a"), node("b")}}
	plan := scheduler.Schedule(r)
	for _, p := range plan.Placements {
		if p.Node == "a" && (p.Partitions.Contains(0) || p.Partitions.Contains(1)) || p.Node == "b" && p.Partitions.Contains(4) {
			t.Errorf("got %+v, want no retry on the node where it failed", plan.Placements)
		}
	}
	// Retries wait for the other node while it is full, but not for a node that cannot take them.
	full := r
	full.Nodes = []scheduler.Node{node("a"), node("b", func(n *scheduler.Node) { n.Assigned = 20 })}
	if plan := scheduler.Schedule(full); plan.Unplaced != 2 || plan.Placements[0].Partitions.Contains(0) {
		t.Errorf("other node full: got %+v, want 2 retries unplaced", plan)
	}
	r.Nodes = r.Nodes[:1]
	if got := fmt.Sprint(count(scheduler.Schedule(r))); got != "map[a:6]" {
		t.Errorf("single node: got %s, want map[a:6]", got)
	}
}

func TestFilesPinTheWork(t *testing.T) {
	j := job(reads("file:///data/in"))
	for _, c := range []struct {
		name  string
		pin   sheaf.NodeID
		nodes []scheduler.Node
		want  string
	}{
		{"private files stay on the node that listed them", "b", []scheduler.Node{node("a"), node("b")}, "map[b:8]"},
		{"shared files go anywhere", "b", []scheduler.Node{node("a", shared), node("b", shared)}, "map[a:4 b:4]"},
		{"shared files exclude nodes with private ones", "b", []scheduler.Node{node("a"), node("b", shared), node("c", shared)},
			"map[b:4 c:4]"},
		{"no placement if the pinned node is gone", "x", []scheduler.Node{node("a"), node("b")}, "map[]"},
		{"unlisted ones choose one node", "", []scheduler.Node{node("a"), node("b")}, "map[a:8]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			plan := scheduler.Schedule(scheduler.Request{Job: j, Ready: upTo(8), Pin: c.pin, Nodes: c.nodes})
			if got := fmt.Sprint(count(plan)); got != c.want {
				t.Errorf("got %s, want %s (%+v)", got, c.want, plan.Explanation)
			}
		})
	}
}

func TestSplitAndMerge(t *testing.T) {
	nodes := []scheduler.Node{node("a", func(n *scheduler.Node) { n.Load = 1 }), node("b"), node("c", func(n *scheduler.Node) {
		n.Committed, n.Load, n.Drivers = 7, 9, nil
	})}
	place := func(k scheduler.Kind, j *sheaf.Job) sheaf.NodeID {
		p := scheduler.Schedule(scheduler.Request{Job: j, Kind: k, Nodes: nodes}).Placements
		if len(p) == 0 {
			return ""
		}
		return p[0].Node
	}
	if got := place(scheduler.Split, job(reads("file:///data"))); got != "b" {
		t.Errorf("got the split on %q, want b, the least busy feasible node", got)
	}
	if got := place(scheduler.Split, job(reads("s3://x"))); got != "" {
		t.Errorf("got the split on %q, want none: no node can read the input", got)
	}
	if got := place(scheduler.Merge, job()); got != "c" {
		t.Errorf("got the merge on %q, want c, which stores the outputs", got)
	}
}

// TestScheduleProperties: for all nodes and needs, each partition goes to at most one node, which can run it, within the node's budget. No
// partition is left over while there is capacity.
func TestScheduleProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var nodes []scheduler.Node
		for i := range rapid.IntRange(0, 12).Draw(t, "nodes") {
			nodes = append(nodes, node(fmt.Sprint("n", i), func(n *scheduler.Node) {
				n.Slots = rapid.IntRange(1, 9).Draw(t, "slots")
				n.Assigned = rapid.IntRange(0, 20).Draw(t, "assigned")
				n.Load = rapid.Float64Range(0, 3).Draw(t, "load")
				n.Rate = rapid.Float64Range(0, 50).Draw(t, "rate")
				n.Failed = rapid.IntRange(0, 20).Draw(t, "failed")
				n.Succeeded = rapid.IntRange(0, 20).Draw(t, "succeeded")
				n.Eligible = rapid.Bool().Draw(t, "eligible")
				n.FailureRate = rapid.SampledFrom([]float64{0, 0, 0.1, 0.6, 1}).Draw(t, "avoid")
				n.Cooldown = time.Duration(rapid.IntRange(0, 2).Draw(t, "rests")) * time.Second
			}))
		}
		var ready sheaf.Ranges
		var retries []scheduler.Retry
		next := 0
		for range rapid.IntRange(0, 8).Draw(t, "ranges") {
			first := next + rapid.IntRange(0, 5).Draw(t, "gap")
			last := first + rapid.IntRange(0, 30).Draw(t, "length")
			ready = ready.AddRange(first, last)
			if rapid.Bool().Draw(t, "retry") {
				retries = append(retries, scheduler.Retry{Range: sheaf.Range{First: first, Last: first + (last-first)/2},
					Node: sheaf.NodeID(fmt.Sprint("n", rapid.IntRange(0, 12).Draw(t, "failed on")))})
			}
			next = last + 1
		}
		r := scheduler.Request{Job: job(func(j *sheaf.Job) { j.Retry.OtherNode = true }), Ready: ready, Retries: retries, Nodes: nodes}
		plan := scheduler.Schedule(r)
		if second := scheduler.Schedule(r); fmt.Sprint(second) != fmt.Sprint(plan) {
			t.Fatalf("got two plans for one request, want the same:\n%v\n%v", plan, second)
		}
		seen := map[int]sheaf.NodeID{}
		for _, p := range plan.Placements {
			last := -2
			for _, x := range p.Partitions {
				if x.First <= last+1 || x.Last < x.First {
					t.Fatalf("%s: got ranges %v, want them ascending and not adjacent", p.Node, p.Partitions)
				}
				last = x.Last
				for i := x.First; i <= x.Last; i++ {
					if other, ok := seen[i]; ok || !ready.Contains(i) {
						t.Fatalf("got partition %d on %s and %q, want only ready partitions, once each", i, p.Node, other)
					}
					seen[i] = p.Node
				}
			}
		}
		if len(seen)+plan.Unplaced != ready.Len() {
			t.Fatalf("got %d placed and %d unplaced, want %d in total", len(seen), plan.Unplaced, ready.Len())
		}
		got := count(plan)
		for _, n := range nodes {
			limit := n.Slots + max(n.Slots, int(n.Rate)+1)
			if n.Assigned+got[n.ID] > limit && got[n.ID] > 0 {
				t.Fatalf("%s: got %d assigned and %d more, want at most %d", n.ID, n.Assigned, got[n.ID], limit)
			}
			if !n.Eligible && got[n.ID] > 0 {
				t.Fatalf("ineligible node %s: got %d partitions, want 0", n.ID, got[n.ID])
			}
			pending := 0 // retries that this node failed
			for _, x := range retries {
				if x.Node == n.ID {
					pending += x.Range.Last - x.Range.First + 1
				}
			}
			cooldown := n.FailureRate >= 0.5 && n.Cooldown > 0 && plan.RetryAfter > 0
			if n.Eligible && n.Assigned == 0 && got[n.ID] == 0 && plan.Unplaced > pending && !cooldown {
				t.Fatalf("got %s idle with %d unplaced, want it used", n.ID, plan.Unplaced)
			}
		}
	})
}

// BenchmarkMillionOverThousand plans a million partitions over a thousand nodes, with constraints on sources,
// failures, and a retry for every hundredth partition.
func BenchmarkMillionOverThousand(b *testing.B) {
	var nodes []scheduler.Node
	for i := range 1000 {
		nodes = append(nodes, node(fmt.Sprintf("n%04d", i), shared, func(n *scheduler.Node) {
			n.Rate, n.Assigned, n.Failed, n.Succeeded = 2000, i%7, i%5, 100
			n.Eligible = i%50 != 0
		}))
	}
	var retries []scheduler.Retry
	for i := 0; i < 1_000_000; i += 100 {
		retries = append(retries, scheduler.Retry{Range: sheaf.Range{First: i, Last: i}, Node: nodes[i/100%1000].ID})
	}
	r := scheduler.Request{Job: job(reads("file:///data/x"), func(j *sheaf.Job) { j.Retry.OtherNode = true }), Ready: upTo(1_000_000),
		Retries: retries, Nodes: nodes, Pin: "n0001"}
	b.ReportAllocs()
	for b.Loop() {
		if plan := scheduler.Schedule(r); plan.Unplaced > 0 {
			b.Fatalf("%d left", plan.Unplaced)
		}
	}
}

func TestWidthsAreSlots(t *testing.T) {
	measures := func(n *scheduler.Node) {
		n.Attributes = map[string]string{"cpu.cores": "2"}
		n.Drivers[0].Attributes = map[string]string{"driver.wasm.samples": "true"}
	}
	narrow := func(n *scheduler.Node) {
		n.Assigned, n.Slots, n.Width = 4, 2, scheduler.Width{IsMeasured: true, Cores: 2}
	}
	unstated := job(func(j *sheaf.Job) { j.Task.Resources.Unstated = []string{"cpu"} })
	if old, current := node("a"), node("b", measures); scheduler.InitialSlots(old.Node, &unstated.Task) != 10 ||
		scheduler.InitialSlots(current.Node, &unstated.Task) != current.Cores() || scheduler.InitialSlots(current.Node, &job().Task) != 10 {
		t.Error("want one slot for each core only if the node measures, and the CPU is unstated")
	}
	request := scheduler.Request{Job: unstated, Ready: upTo(6), Nodes: []scheduler.Node{node("a", measures, narrow), node("b", measures)}}
	plan := scheduler.Schedule(request)
	if got := fmt.Sprint(count(plan)); got != "map[b:6]" {
		t.Errorf("got %s, want all on the node that has joined", got)
	}
	if got := scheduler.ReservableSlots(request); got["a"] != 10 {
		t.Errorf("got the reservable slots %v, want 10", got)
	}
}
