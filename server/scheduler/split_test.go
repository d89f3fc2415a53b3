package scheduler_test

import (
	"testing"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// TestSplitWithReusePrefersNewClients: while clients are upgraded, an old one would miss changes that keep a file's size and time.
func TestSplitWithReusePrefersNewClients(t *testing.T) {
	upgraded := func(n *scheduler.Node) { n.Attributes, n.Load = map[string]string{"sheaf.level": "4"}, 0.5 }
	for _, c := range []struct {
		reuse bool
		nodes []scheduler.Node
		want  sheaf.NodeID
	}{
		{true, []scheduler.Node{node("a"), node("b", upgraded)}, "b"},
		{false, []scheduler.Node{node("a"), node("b", upgraded)}, "a"},
		{true, []scheduler.Node{node("a")}, "a"},
	} {
		plan := scheduler.Schedule(scheduler.Request{Kind: scheduler.Split, Job: job(func(j *sheaf.Job) { j.Reuse = c.reuse }),
			Nodes: c.nodes})
		if len(plan.Placements) != 1 || plan.Placements[0].Node != c.want {
			t.Errorf("reuse %v: got %+v, want node %s", c.reuse, plan.Placements, c.want)
		}
	}
}
