package execution

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxResults bounds one message of results: about 64 KiB of columns, which is the limit for a command in the servers' log.
	maxResults = 1024
	// MaxText ends such a message once its texts have as many bytes.
	MaxText = 48 << 10
)

// Columns encodes results as messages, one or more for each run, generation and kind, for a node's session.
func Columns(list []*Result, node sheaf.NodeID, session uint64) []*wire.Results {
	type group struct {
		run        *Run
		generation uint32
		kind       wire.Kind
	}
	var all []*wire.Results
	open := map[group]*columns{}
	for _, r := range list {
		g := group{r.Run, r.Generation, r.Kind}
		c := open[g]
		if c == nil {
			c = &columns{Results: &wire.Results{Run: string(r.Run.BaseID()), Generation: r.Generation, Kind: r.Kind, Node: string(node),
				Session: session}}
			open[g] = c
			all = append(all, c.Results)
		}
		c.add(r)
		if len(c.Partition) >= maxResults || c.text >= MaxText {
			delete(open, g)
		}
	}
	return all
}

// columns is a message under construction.
type columns struct {
	*wire.Results
	text int // bytes
}

func (c *columns) add(r *Result) {
	c.Partition = append(c.Partition, r.Partition)
	c.Attempt = append(c.Attempt, r.Attempt)
	c.Outcome = append(c.Outcome, byte(r.Outcome))
	c.Failure = append(c.Failure, byte(r.Failure))
	c.ExitCode = append(c.ExitCode, r.ExitCode)
	c.StartedMs = append(c.StartedMs, r.StartedMs)
	c.DurationMs = append(c.DurationMs, r.DurationMs)
	c.CpuMs = append(c.CpuMs, r.CPUMs)
	c.PeakMemoryKib = append(c.PeakMemoryKib, r.PeakKiB)
	c.Digest = append(c.Digest, r.Digest[:]...)
	if r.Content != 0 || c.Content != nil {
		c.Content = append(append(c.Content, make([]uint64, len(c.Partition)-1-len(c.Content))...), r.Content)
	}
	if r.Text != nil {
		t := &wire.Text{Item: uint32(len(c.Partition) - 1), Message: r.Text.Message, Stderr: r.Text.Stderr}
		c.Text = append(c.Text, t)
		c.text += len(t.Message) + len(t.Stderr)
	}
}
