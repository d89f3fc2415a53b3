package placement

import (
	"sync"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// executors has the transient nodes that wrote the first input of a downstream run. The log knows only the holders of those outputs, so the
// next leader places the run without them.
type executors struct {
	mu    sync.Mutex
	nodes []uint32 // number of each upstream partition's node, or 0
}

// NoteExecutor lets some partitions of a downstream run prefer the transient node that has run them upstream. It returns the URLs of the
// inputs that the node has written, or nothing if the node cannot take the run.
func (e *Evaluator) NoteExecutor(snap *state.Snapshot, down *state.Run, n *state.Node, upstream *wire.Executions) (inputs []string) {
	if code, _ := match.ForJob(down.Job).Check(&n.Node, snap.Level()); code != "" || down.Status.Terminal() {
		return nil
	}
	for _, in := range down.Job.Inputs {
		if run, _, _ := sheaf.CutResult(in.Source); run == upstream.Run && down.Job.Split.IsFrom(in.Name) {
			inputs = append(inputs, in.Source)
		}
	}
	if down.Stage.Upstream[0] != sheaf.RunID(upstream.Run) {
		return inputs
	}
	stored, _ := e.executors.LoadOrStore(down.ID, &executors{})
	x := stored.(*executors)
	x.mu.Lock()
	defer x.mu.Unlock()
	for p := range upstream.All() {
		x.nodes = append(x.nodes, make([]uint32, max(p+1-len(x.nodes), 0))...)
		x.nodes[p] = n.Number
	}
	return inputs
}

// executor returns the number of the node that [Evaluator.NoteExecutor] has noted for an upstream partition, or 0.
func (e *Evaluator) executor(down sheaf.RunID, partition int) uint32 {
	stored, _ := e.executors.Load(down)
	x, ok := stored.(*executors)
	if !ok {
		return 0
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if partition >= len(x.nodes) {
		return 0
	}
	return x.nodes[partition]
}
