package quota

import (
	"fmt"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestClaimsStay: while the victims on one node ended, new reports moved the claim to another, which stopped executions too.
func TestClaimsStay(t *testing.T) {
	var nodes []*sheaf.Node
	for _, id := range []sheaf.NodeID{"a", "b"} {
		nodes = append(nodes, &sheaf.Node{ID: id, Resources: sheaf.Resources{CPU: 2000},
			Attributes: map[string]string{sheaf.CoreMHzAttribute: "1000"}})
	}
	run := func(namespace, running string, queued map[sheaf.NodeID]int) *Run {
		r := &Run{Namespace: namespace, Resources: sheaf.Resources{Cores: 1}, Queued: queued,
			Slots: func() map[sheaf.NodeID]int { return map[sheaf.NodeID]int{"a": 2, "b": 2} }}
		for i, node := range running {
			r.Running = append(r.Running, Execution{sheaf.NodeID(node), time.Unix(int64(i), 0)})
		}
		return r
	}
	quotas := map[string]state.Quota{"own": {Guarantee: state.Amounts{state.Cores: 2000}}}
	var previous *Run
	for _, pass := range []struct {
		own, other string
		queuedOnA  int
		want       string
	}{{"", "", 2, "map[a:2]"}, {"", "aabb", 2, "map[a:2]"}, {"a", "abb", 1, "map[a:1]"}, {"aa", "bb", 0, "map[]"}} {
		own := run("own", pass.own, map[sheaf.NodeID]int{"a": pass.queuedOnA, "b": 2})
		own.Continue(previous)
		Claim(quotas, nodes, []*Run{own, run("other", pass.other, nil)})
		if got := fmt.Sprint(own.Claimed); got != pass.want {
			t.Errorf("%+v: got the claims %s", pass, got)
		}
		previous = own
	}
}
