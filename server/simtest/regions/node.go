package regions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// node is a client of a region. It runs whatever it gets, and keeps results until they are answered.
type node struct {
	region  *region
	id      sheaf.NodeID
	boot    int
	session uint64
	running map[execution]bool
	results []*wire.Results
	sending bool
	gone    bool
}

// execution is an attempt at a partition.
type execution struct {
	run                string
	kind               wire.Kind
	partition, attempt uint32
}

// register begins a session with the present leader. Executions that the log assigns to the client and that it does not
// have are placed again. Splits and merges do not survive a change of the leader.
func (n *node) register() {
	l := n.region.leader
	l.propose(fsm.NewCommand(&fsm.RegisterNode{
		BootId: fmt.Sprint(n.boot),
		NodeJson: fmt.Appendf(nil, `{"id":%q,"name":%q,"drivers":[{"name":"mock","healthy":true}],"attributes":{%q:"%d"}}`,
			n.id, n.id, level.Attribute, level.Newest),
	}), func(r fsm.Reply) {
		if n.gone {
			return
		}
		n.session = r.Session
		for _, x := range n.results {
			x.Session = n.session
		}
		valid := func(e execution) bool {
			r := l.snap().Run(sheaf.RunID(e.run))
			return r != nil && l.snap().Valid(r, e.kind, int(e.partition), e.attempt, l.snap().Node(n.id).Number)
		}
		maps.DeleteFunc(n.running, func(e execution, _ bool) bool { return !valid(e) })
		n.results = slices.DeleteFunc(n.results, func(x *wire.Results) bool {
			return !valid(execution{x.Run, x.Kind, x.Partition[0], x.Attempt[0]})
		})
		free := &fsm.Release{Node: string(n.id), Session: n.session, Reconciled: true}
		snap := l.snap()
		for run := range snap.LiveRuns() {
			for _, e := range snap.ValidOn(run, snap.Node(n.id).Number) {
				lost := &wire.Executions{Run: e.Run, Generation: e.Generation, Kind: e.Kind}
				for k, first := range e.First {
					for i := range e.Count[k] {
						if e.Kind != wire.Kind_KIND_PARTITION || !n.running[execution{e.Run, e.Kind, first + i, e.Attempt[k]}] {
							state.AppendExecution(lost, int(first+i), e.Attempt[k])
						}
					}
				}
				if len(lost.First) > 0 {
					free.Free = append(free.Free, lost)
				}
			}
		}
		l.propose(fsm.NewCommand(free), nil)
		n.send()
	})
}

// loseNode ends everything on a client.
func (r *region) loseNode() {
	n := r.nodes[r.w.rng.IntN(len(r.nodes))]
	if r.leader == nil {
		return
	}
	n.boot++
	n.results = nil
	clear(n.running)
	r.leader.propose(fsm.NewCommand(&fsm.NodeLost{Node: string(n.id), Session: n.session,
		Reason: "silent"}), nil)
	r.w.after(r.w.between(200, 1000), func() {
		if r.leader != nil && !n.gone {
			n.register()
		}
	})
}

// start runs executions.
func (n *node) start(e *wire.Executions) {
	w := n.region.w
	for k, first := range e.First {
		for i := range e.Count[k] {
			boot, p, attempt := n.boot, first+i, e.Attempt[k]
			n.running[execution{e.Run, e.Kind, p, attempt}] = true
			w.after(w.between(20, 900), func() {
				switch {
				case n.boot != boot, !n.running[execution{e.Run, e.Kind, p, attempt}]:
				case e.Kind == wire.Kind_KIND_MERGE:
					n.merge(e.Run, e.Generation, attempt, 0)
				case e.Kind == wire.Kind_KIND_SPLIT:
					n.split(e.Run, attempt)
				default:
					n.end(e.Run, e.Generation, p, attempt)
				}
			})
		}
	}
}

// end produces the output of a partition.
func (n *node) end(run string, generation, partition, attempt uint32) {
	r := n.region.snap().Run(sheaf.RunID(run))
	if r == nil {
		delete(n.running, execution{run, wire.Kind_KIND_PARTITION, partition, attempt})
		return
	}
	d := n.region.w.output(r.Job.Meta["token"], int(partition))
	n.results = append(n.results, &wire.Results{
		Run: run, Generation: generation, Node: string(n.id), Session: n.session, Partition: []uint32{partition},
		Attempt: []uint32{attempt},
		Outcome: []byte{byte(sheaf.OutcomeSucceeded)}, Failure: []byte{0}, ExitCode: []int32{0}, StartedMs: []int64{n.region.w.now},
		DurationMs: []uint32{1}, CpuMs: []uint32{1}, PeakMemoryKib: []uint32{1}, Digest: d[:],
	})
	n.send()
}

// send commits the results that wait.
func (n *node) send() {
	l := n.region.leader
	if l == nil || n.sending || len(n.results) == 0 {
		return
	}
	n.sending = true
	n.region.w.after(n.region.w.between(1, 20), func() {
		n.sending = false
		sent := slices.Clone(n.results)
		if n.region.leader != l || len(sent) == 0 {
			return
		}
		l.propose(fsm.NewCommand(&fsm.CommitPartitions{Results: sent}),
			func(r fsm.Reply) {
				for i, a := range r.Answers {
					if wire.Verdict(a.Verdict[0]) != wire.Verdict_VERDICT_RESEND {
						delete(n.running, execution{a.Run, a.Kind, a.Partition[0], a.Attempt[0]})
						n.results = slices.DeleteFunc(n.results, func(x *wire.Results) bool { return x == sent[i] })
					}
				}
				n.region.w.after(100, n.send)
			})
	})
}

// merge reads all outputs of a run, wherever they are stored, and seals the result. If a region is unreachable, it waits.
func (n *node) merge(run string, generation, attempt uint32, attempts int) {
	w, l := n.region.w, n.region.leader
	r := n.region.snap().Run(sheaf.RunID(run))
	delete(n.running, execution{run, wire.Kind_KIND_MERGE, 0, attempt})
	if l == nil || r == nil || r.Generation != generation || !r.Merge.Valid(attempt, n.region.snap().Node(n.id).Number) {
		return
	}
	for _, x := range r.Committed(0, 0) {
		for i := x.First; i <= x.Last; i++ {
			row := r.Row(i)
			holder := n.region.snap().NodeByNumber(row.Node)
			if holder == nil || holder.Remote == "" {
				if !n.region.readable(r, i, row) {
					n.mergeLater(run, generation, attempt, attempts)
					return
				}
				continue
			}
			other := w.find(holder.Remote)
			if s := l.workers[holder.Remote]; s == nil || !s.open {
				n.mergeLater(run, generation, attempt, attempts)
				return
			}
			if reason := other.checkOutput(r, i, row); reason != "" {
				if attempts > 20 { // a region that continues from an older state has just notified the home
					w.fail("%s", reason)
				}
				n.mergeLater(run, generation, attempt, attempts+1)
				return
			}
			if !n.region.readable(r, i, row) {
				n.mergeLater(run, generation, attempt, attempts)
				return
			}
		}
	}
	seal := l.copier.Seal(l.snap(), &wire.SealResultRequest{
		Run: run, Generation: generation, MergeAttempt: attempt, Digest: make([]byte, 32), Node: string(n.id), Session: n.session,
	})
	if seal == nil {
		n.mergeLater(run, generation, attempt, attempts)
		return
	}
	l.propose(fsm.NewCommand(seal), func(r fsm.Reply) {
		if r.Verdict == wire.Verdict_VERDICT_RESEND {
			n.mergeLater(run, generation, attempt, attempts)
		}
	})
}

func (n *node) mergeLater(run string, generation, attempt uint32, attempts int) {
	boot := n.boot
	n.region.w.after(300, func() {
		if n.boot == boot {
			n.merge(run, generation, attempt, attempts)
		}
	})
}

// checkOutput returns why this region does not have an output that the home of its run has committed here, or "".
func (r *region) checkOutput(run *state.Run, i int, row table.Row) string {
	share := r.snap().Run(run.ID)
	if share == nil || share.Share == nil || share.Share.Created != run.Created {
		return fmt.Sprintf("region %s has no share of run %s, whose partition %d it has committed", r.name, run.ID, i)
	}
	if local := share.Partitions.Row(i); local.State != sheaf.PartitionSucceeded || local.Output != row.Output ||
		wire.AtHome(local.Fence) != row.Attempt {
		return fmt.Sprintf("region %s has partition %d of run %s as %s with output %.8s, but its home has committed attempt %d with %.8s",
			r.name, i, run.ID, local.State, local.Output, row.Attempt, row.Output)
	}
	return ""
}

func (w *world) find(name string) *region {
	for _, r := range w.regions {
		if r.name == name {
			return r
		}
	}
	return nil
}
