package scheduler_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

func constraint(attribute, operator, value string) func(*sheaf.Job) {
	return func(j *sheaf.Job) {
		j.Constraints = append(j.Constraints, sheaf.Constraint{Attribute: "${" + attribute + "}", Operator: operator, Value: value})
	}
}

func class(c string) func(*scheduler.Node) { return func(n *scheduler.Node) { n.Class = c } }

// TestReasonsAreGrouped: nodes that lack the same thing share one reason with their number. If each node's reason
// contains a different name, there are still no more reasons than a person reads.
func TestReasonsAreGrouped(t *testing.T) {
	var nodes []scheduler.Node
	for i := range 100 {
		nodes = append(nodes, node(fmt.Sprintf("n%02d", i), class([]string{"cpu", "gpu", "arm"}[i%3])))
	}
	e := scheduler.Schedule(scheduler.Request{Job: job(constraint("node.class", "=", "tpu")), Ready: upTo(1), Nodes: nodes}).Explanation
	if len(e.Reasons) != 3 || len(e.Reasons[0].Nodes) != 34 || e.Reasons[0].Code != scheduler.Constraint {
		t.Errorf("got %+v, want 3 constraint reasons, the first for 34 nodes", e.Reasons)
	}
	if want := `34 nodes: node.class is "cpu", and the job asks for = "tpu"`; !strings.Contains(e.Text(), want) {
		t.Errorf("got %q, want it to contain %q", e.Text(), want)
	}
	e = scheduler.Schedule(scheduler.Request{Job: job(constraint("node.id", "=", "x")), Ready: upTo(1), Nodes: nodes}).Explanation
	total := 0
	for _, r := range e.Reasons {
		total += len(r.Nodes)
	}
	if len(e.Reasons) > 20 || total != 100 {
		t.Errorf("got %d reasons for %d nodes, want at most 20 for 100", len(e.Reasons), total)
	}
}

// TestAffinitiesAreFilledFirst: a preferred node gets work for all its slots before others get any. A disliked node
// comes last, and still gets the rest.
func TestAffinitiesAreFilledFirst(t *testing.T) {
	j := job(func(j *sheaf.Job) {
		j.Affinities = []sheaf.Affinity{
			{Constraint: sheaf.Constraint{Attribute: "${node.class}", Operator: "=", Value: "gpu"}, Weight: 100},
			{Constraint: sheaf.Constraint{Attribute: "${node.class}", Operator: "=", Value: "old"}, Weight: -100},
		}
	})
	nodes := []scheduler.Node{node("a", class("old")), node("b"), node("c", class("gpu"))}
	for _, c := range []struct {
		partitions int
		want       map[sheaf.NodeID]int
	}{
		{4, map[sheaf.NodeID]int{"c": 4}},
		{60, map[sheaf.NodeID]int{"a": 20, "b": 20, "c": 20}},
	} {
		got := map[sheaf.NodeID]int{}
		for _, p := range scheduler.Schedule(scheduler.Request{Job: j, Ready: upTo(c.partitions), Nodes: nodes}).Placements {
			got[p.Node] = p.Partitions.Len()
		}
		if fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%d partitions: got %v, want %v", c.partitions, got, c.want)
		}
	}
	for _, k := range []scheduler.Kind{scheduler.Split, scheduler.Merge} {
		if p := scheduler.Schedule(scheduler.Request{Job: j, Kind: k, Nodes: nodes}).Placements; len(p) != 1 ||
			p[0].Node != "c" && k == scheduler.Split {
			t.Errorf("kind %d: got %v, want one placement, on c for a split", k, p)
		}
	}
}

// TestBoundPartitions: each partition goes to its own node or waits, however busy the others are.
func TestBoundPartitions(t *testing.T) {
	nodes := []scheduler.Node{node("a"), node("b", func(n *scheduler.Node) { n.Joined = false }), node("c")}
	plan := scheduler.Schedule(scheduler.Request{Job: job(reads("file:///data/x")),
		Ready: sheaf.Ranges{{First: 2, Last: 3}, {First: 7, Last: 7}}, Bound: []sheaf.NodeID{"c", "b", "a"}, Nodes: nodes})
	if plan.Unplaced != 1 || fmt.Sprint(plan.Placements) != "[{c 1 2} {a 1 7}]" {
		t.Errorf("got %v with %d unplaced, want [{c 1 2} {a 1 7}] with 1", plan.Placements, plan.Unplaced)
	}
}

// BenchmarkThousandNodes measures placement alone, with constraints, affinities, shared files and failures. Its limit
// is 50 ms.
func BenchmarkThousandNodes(b *testing.B) {
	var nodes []scheduler.Node
	for i := range 1000 {
		n := node(fmt.Sprintf("n%04d", i), class([]string{"cpu", "gpu"}[i%2]), shared)
		n.Attributes = map[string]string{"cpu.arch": "amd64", "kernel.version": fmt.Sprintf("6.%d.0", i%20),
			"cpu.cores": fmt.Sprint(8 << (i % 3))}
		n.Rate, n.Slots, n.Failed, n.Succeeded = 1000, 32, i%3, 64
		nodes = append(nodes, n)
	}
	j := job(reads("file:///data/x"), constraint("node.attr.cpu.arch", "=", "amd64"), constraint("node.attr.kernel.version", ">=", "6.2"),
		constraint("node.attr.cpu.cores", ">=", "8"), func(j *sheaf.Job) {
			j.Retry.OtherNode = true
			j.Affinities = []sheaf.Affinity{{Constraint: sheaf.Constraint{Attribute: "${node.class}", Operator: "=", Value: "gpu"},
				Weight: 50}}
		})
	r := scheduler.Request{Job: j, Nodes: nodes, Pin: "n0002"}
	for p := 0; p < 1_000_000; p += 1000 {
		r.Ready = append(r.Ready, sheaf.Range{First: p, Last: p + 998})
		r.Retries = append(r.Retries, scheduler.Retry{Range: sheaf.Range{First: p, Last: p}, Node: "n0004"})
	}
	b.ReportAllocs()
	for b.Loop() {
		plan := scheduler.Schedule(r)
		if len(plan.Placements) < 500 {
			b.Fatalf("placed on %d nodes", len(plan.Placements))
		}
	}
}

func writes(sources ...sheaf.NodeSource) func(*scheduler.Node) {
	return func(n *scheduler.Node) {
		for _, s := range sources {
			s.Writable = true
			n.Sources = append(n.Sources, s)
		}
	}
}

// TestMergePublishesWhereItMayWrite: a merge that publishes goes to a node that may write there. If the result is in a directory that is
// not shared, only the node that wrote it can finish.
func TestMergePublishesWhereItMayWrite(t *testing.T) {
	private, shared := sheaf.NodeSource{Scheme: "file", Root: "/out"}, sheaf.NodeSource{Scheme: "file", Root: "/mnt", Shared: true}
	bucket := sheaf.NodeSource{Scheme: "s3", Root: "results-*", Shared: true}
	nodes := []scheduler.Node{
		node("a", func(n *scheduler.Node) { n.Sources = []sheaf.NodeSource{bucket, private, shared} }), // reads only
		node("b", writes(private)), node("c", writes(private, shared)), node("d", writes(bucket)),
		node("e", writes(sheaf.NodeSource{Scheme: "car", Root: "/mnt/cars"})), // c may write there too, but no CAR files
	}
	for _, c := range []struct {
		publish     string
		wrote       sheaf.NodeID
		want        string
		explanation string
	}{
		{publish: "", want: "a"},
		{publish: "s3://results-1/x", want: "d", explanation: "4 nodes: may not write to s3://results-1/x"},
		{publish: "s3://other/x", explanation: "5 nodes: may not write to"},
		{publish: "file:///out/x", want: "b"},
		{publish: "file:///out/x", wrote: "c", want: "c", explanation: "written by node c"},
		{publish: "file:///out/x", wrote: "gone", explanation: "written by node gone"},
		{publish: "file:///mnt/x", wrote: "gone", want: "c"},
		{publish: "car:///mnt/cars/x", want: "e"},
		{publish: "car:///mnt/x", explanation: "5 nodes: may not write to car:///mnt/x"},
	} {
		plan := scheduler.Schedule(scheduler.Request{Job: job(), Kind: scheduler.Merge, Publish: c.publish, Writer: c.wrote, Nodes: nodes})
		got := ""
		for _, p := range plan.Placements {
			got += string(p.Node)
		}
		if got != c.want || !strings.Contains(plan.Explanation.Text(), c.explanation) {
			t.Errorf("%q, written by %q: got node %q, want %q: %s", c.publish, c.wrote, got, c.want, plan.Explanation.Text())
		}
	}
}

// TestCoefficientSpreadsEvenly: both tasks of two nodes went to the one without other work.
func TestCoefficientSpreadsEvenly(t *testing.T) {
	j := job(func(j *sheaf.Job) { j.Parallelism = &sheaf.Parallelism{Coefficient: 2} })
	use := func(load float64, assigned int) func(*scheduler.Node) {
		return func(n *scheduler.Node) { n.Load, n.Assigned = load, assigned }
	}
	for name, c := range map[string]struct {
		a, b  scheduler.Node
		ready int
		want  map[sheaf.NodeID]int
	}{
		"other work":        {node("a", use(0.7, 0)), node("b"), 4, map[sheaf.NodeID]int{"a": 2, "b": 2}},
		"one has ended":     {node("a", use(0.8, 1)), node("b", use(0.2, 2)), 1, map[sheaf.NodeID]int{"a": 1}},
		"little space":      {node("a", use(0.9, 0)), node("b"), 4, map[sheaf.NodeID]int{"a": 1, "b": 3}},
		"no space anywhere": {node("a", use(1, 0)), node("b", use(1, 0)), 4, map[sheaf.NodeID]int{"a": 2, "b": 2}},
	} {
		plan := scheduler.Schedule(scheduler.Request{Job: j, Ready: upTo(c.ready), Nodes: []scheduler.Node{c.a, c.b}})
		if got := count(plan); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
