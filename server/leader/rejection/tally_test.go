package rejection

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func newNodes(count int, arch string) (nodes []Node) {
	for i := range count {
		name := fmt.Sprint(arch, "-", i)
		nodes = append(nodes, Node{ID: sheaf.NodeID(name), Name: name, Arch: arch})
	}
	return nodes
}

func TestRejectionsUntilTheRunFails(t *testing.T) {
	for name, c := range map[string]struct {
		nodes    []Node
		isPinned bool
		want     int
	}{
		"one node":          {nodes: newNodes(1, "amd64"), want: 1},
		"like nodes":        {nodes: newNodes(1000, "amd64"), want: 3},
		"two architectures": {nodes: slices.Concat(newNodes(2, "arm64"), newNodes(1000, "amd64")), want: 5},
		"a pinned image":    {nodes: newNodes(10, "amd64"), isPinned: true, want: 10},
	} {
		tally, got := newTally(nil), 0
		for ; !tally.isConclusive(c.nodes, c.isPinned); got++ {
			tally.add(c.nodes[got], "no")
			tally.add(c.nodes[got], "counts once")
		}
		if got != c.want {
			t.Errorf("%s: got %d rejections, want %d", name, got, c.want)
		}
	}
}

func TestErrorNamesThreeNodes(t *testing.T) {
	tally := newTally(nil)
	for _, n := range newNodes(5, "n") {
		tally.add(n, "no login on "+n.Name)
	}
	if got, want := tally.failure(), "on n-0, n-1, n-2 and 2 more: no login on n-0"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if first, second := tally.newWarnings(), tally.newWarnings(); len(first) != maxNamed || second != nil {
		t.Errorf("got warnings %q, then %q, want three once", first, second)
	}
}
