package leader

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Reader returns a node that can read all inputs of the job and supports a level. If the nodes that are up may not read them,
// the configuration denies the job its inputs.
func (t *Term) Reader(job *sheaf.Job, needs int) (sheaf.NodeID, error) {
	refused := map[sheaf.NodeID]string{}
	for _, reason := range t.Obstacles(job).Reasons {
		for _, id := range reason.Nodes {
			if reason.Code == "no_source" || reason.Code == "down" {
				refused[id] = reason.Text
			}
		}
	}
	denied := ""
	for n := range t.Store.Snapshot().Nodes() {
		if n.Status != sheaf.NodeReady || level.OfNode(n.Attributes) < needs {
			continue
		}
		if text, no := refused[n.ID]; no {
			denied = text
			continue
		}
		return n.ID, nil
	}
	if denied == "" {
		return "", sheaf.Unavailable.New("no node can read the inputs: no node is up").WithHint("`agent node list` lists the nodes")
	}
	return "", sheaf.Denied.New("no node can read the inputs: " + denied).WithField("input.source").
		WithHint("list the directory as a file_root in the client block of a node's configuration")
}
