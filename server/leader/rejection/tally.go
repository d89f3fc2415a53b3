// Package rejection decides when nodes that reject an image or a module fail its run. A node cannot tell a misspelt image from one that it
// has no login for, so one rejection is only a mark on that node. The tallies are in memory, and a new leader starts again.
package rejection

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// enoughRejections is how many nodes of one architecture stand for all, while no node has resolved the image.
	enoughRejections = 3
	// maxNamed is how many nodes an error or the warnings of a run name.
	maxNamed = 3
)

// Node is a node that could take a task.
type Node struct {
	ID         sheaf.NodeID
	Name, Arch string
}

// rejection is the first rejection of one node.
type rejection struct {
	node   Node
	reason string
}

// tally has the rejections of one task of a run.
type tally struct {
	first    []rejection // at most maxNamed
	rejected map[sheaf.NodeID]bool
	byArch   map[string]int
	// awaited has the nodes that held executions at the first rejection, and have not answered. Rejecting is quick, and pulling is slow.
	awaited map[sheaf.NodeID]bool
	warned  int // of first
}

func newTally(holders []Node) *tally {
	t := &tally{rejected: map[sheaf.NodeID]bool{}, byArch: map[string]int{}, awaited: map[sheaf.NodeID]bool{}}
	for _, n := range holders {
		t.awaited[n.ID] = true
	}
	return t
}

func (t *tally) add(n Node, reason string) {
	if t.rejected[n.ID] {
		return
	}
	t.rejected[n.ID] = true
	t.byArch[n.Arch]++
	if len(t.first) < maxNamed {
		t.first = append(t.first, rejection{n, reason})
	}
}

// awaitsAnswer reports whether an awaited node still holds executions, and stops awaiting those that it finds without any.
func (t *tally) awaitsAnswer(holdsExecutions func(sheaf.NodeID) bool) bool {
	for id := range t.awaited {
		if holdsExecutions(id) {
			return true
		}
		delete(t.awaited, id)
	}
	return false
}

// isConclusive reports whether no candidate is worth asking. Once a digest is pinned, the image exists, and each of them is.
func (t *tally) isConclusive(candidates []Node, isPinned bool) bool {
	return !slices.ContainsFunc(candidates, func(n Node) bool {
		return !t.rejected[n.ID] && (isPinned || t.byArch[n.Arch] < enoughRejections)
	})
}

// failure returns the error of the run: the first nodes, and the reason of the very first.
func (t *tally) failure() string {
	var names []string
	for _, r := range t.first {
		names = append(names, r.node.Name)
	}
	nodes := strings.Join(names, ", ")
	if more := len(t.rejected) - len(names); more > 0 {
		nodes += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("on %s: %s", nodes, t.first[0].reason)
}

// newWarnings returns a warning for each named node that has none yet.
func (t *tally) newWarnings() (warnings []string) {
	for _, r := range t.first[t.warned:] {
		warnings = append(warnings, fmt.Sprintf("node %s could not prepare the task: %s", r.node.Name, r.reason))
	}
	t.warned = len(t.first)
	return warnings
}
