package quota

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func TestDivide(t *testing.T) {
	run := func(cores int64, weight, executions int) Demand {
		return Demand{Need: state.Amounts{state.Cores: cores}, Weight: weight, Executions: func() int { return executions }}
	}
	gpus := run(1, 1, 99)
	gpus.Need["gpu"] = 1
	for name, tt := range map[string]struct {
		runs []Demand
		want []int
	}{
		"equal shares":            {[]Demand{run(1, 1, 99), run(1, 1, 99)}, []int{4, 4}},
		"shares, not counts":      {[]Demand{run(1, 1, 99), run(2, 1, 99)}, []int{4, 2}},
		"weights":                 {[]Demand{run(1, 3, 99), run(1, 1, 99)}, []int{6, 2}},
		"the rest goes to others": {[]Demand{run(1, 1, 1), run(1, 1, 0), run(1, 1, 99)}, []int{1, 0, 7}},
		"a large first run":       {[]Demand{run(8, 1, 1), run(1, 1, 99)}, []int{1, 0}},
		"a run that never fits":   {[]Demand{run(9, 1, 1), run(1, 1, 99)}, []int{0, 8}},
		"the scarcer resource":    {[]Demand{gpus, run(1, 1, 99)}, []int{1, 7}},
	} {
		if got := Divide(state.Amounts{state.Cores: 8, "gpu": 1}, tt.runs); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

// TestClaim has two nodes, a and b, with two cores and one GPU each. A letter stands for an execution on that node. Running ones are
// listed oldest first.
func TestClaim(t *testing.T) {
	var nodes []*sheaf.Node
	for _, id := range []sheaf.NodeID{"a", "b"} {
		nodes = append(nodes, &sheaf.Node{ID: id, Resources: sheaf.Resources{CPU: 2000},
			Attributes: map[string]string{sheaf.CoreMHzAttribute: "1000", sheaf.DevicesAttribute: "1 x/gpu 0B"}})
	}
	run := func(namespace, running, queued string) *Run {
		r := &Run{Namespace: strings.TrimSuffix(namespace, "+gpu"), Resources: sheaf.Resources{Cores: 1}, Queued: map[sheaf.NodeID]int{}}
		slots := 2
		if r.Namespace != namespace {
			r.Resources.Devices, slots = []sheaf.Device{{Name: "x/gpu", Count: 1}}, 1
		}
		r.Slots = func() map[sheaf.NodeID]int { return map[sheaf.NodeID]int{"a": slots, "b": slots} }
		for i, node := range running {
			r.Running = append(r.Running, Execution{sheaf.NodeID(node), time.Unix(int64(i), 0)})
		}
		for _, node := range queued {
			r.Queued[sheaf.NodeID(node)]++
		}
		return r
	}
	quotas := map[string]state.Quota{"one": {Guarantee: state.Amounts{state.Cores: 1000}},
		"two": {Guarantee: state.Amounts{state.Cores: 2000}}, "gpu": {Guarantee: state.Amounts{"x/gpu": 1}}}
	for name, tt := range map[string]struct {
		owner, other *Run
		want         string
	}{
		"no guarantee":              {run("none", "", "ab"), run("other", "aabb", ""), "map[]"},
		"the youngest":              {run("one", "", "ab"), run("other", "abba", ""), "map[a:1]"},
		"only the guarantee":        {run("two", "", "aaabbb"), run("other", "aabb", ""), "map[b:2]"},
		"running work counts":       {run("two", "a", "aabb"), run("other", "abb", ""), "map[b:1]"},
		"free capacity first":       {run("one", "", "a"), run("other", "baa", ""), "map[b:1]"},
		"where it is queued":        {run("one", "", "a"), run("other", "aabb", ""), "map[a:1]"},
		"past guaranteed work":      {run("one", "", "a"), run("two", "aabb", ""), "map[b:1]"},
		"cores do not cover a GPU":  {run("two+gpu", "", "ab"), run("other+gpu", "ab", ""), "map[]"},
		"a GPU comes with its core": {run("gpu+gpu", "", "ab"), run("other", "aabb", ""), "map[b:1]"},
	} {
		Claim(quotas, nodes, []*Run{tt.owner, tt.other})
		if got := fmt.Sprint(tt.owner.Claimed); got != tt.want {
			t.Errorf("%s: got the claims %s, want %s", name, got, tt.want)
		}
	}
}
