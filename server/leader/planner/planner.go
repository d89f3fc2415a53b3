// Package planner applies plans. All placements enter the log through it. It checks the plans of all evaluators
// against the newest state, batches them into few commands while the previous command is being written, applies them in
// order, and passes the placed executions on. The state machine checks each placement once more.
package planner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// queueSize is how many plans may wait to be batched. Further evaluators block.
	queueSize = 64
	// maxRanges limits the ranges of one placement in a command, so that placements fill commands well: a range takes
	// at most about 9 bytes.
	maxRanges = 2048
	// maxBytes limits the placements in one command. The rest of fsm.MaxCommand is for its frame.
	maxBytes = fsm.MaxCommand - 1024
	// maxPartitions limits how long one command keeps the state machine busy: a few milliseconds.
	maxPartitions = 65_536
)

// Plan is the proposal of one evaluation for one run.
type Plan struct {
	Run        sheaf.RunID
	Kind       wire.Kind
	Placements []scheduler.Placement
	Backup     bool // the partitions are assigned elsewhere and get a backup
}

// Result is the outcome of a plan.
type Result struct {
	Placed   int    // executions
	Rejected int    // partitions that could no longer be placed
	Reason   string // why the first of them was rejected
}

// Planner serializes plans. Submit may be called concurrently while Run runs.
type Planner struct {
	log      control.Applier
	snapshot func() *state.Snapshot
	onPlaced func(node sheaf.NodeID, e *wire.Executions)
	plans    chan *submission
	applying sync.Mutex // held while a command is on its way to the state machine
}

// New returns a planner that applies plans to log. Run calls placed for everything that was placed, in the order of the
// log.
func New(log control.Applier, snapshot func() *state.Snapshot, placed func(sheaf.NodeID, *wire.Executions)) *Planner {
	return &Planner{log: log, snapshot: snapshot, onPlaced: placed, plans: make(chan *submission, queueSize)}
}

// submission is a plan that is being applied.
type submission struct {
	plan      Plan
	remaining int // fragments without a reply
	result    Result
	err       error
	done      chan struct{}
}

// fragment is a placement that fits into a command.
type fragment struct {
	submission *submission
	placement  *fsm.Placement
	partitions int
	bytes      int
}

// Submit waits until a plan is applied. After an error, none or only a part of it may be applied.
func (p *Planner) Submit(ctx context.Context, plan Plan) (Result, error) {
	if len(plan.Placements) == 0 {
		return Result{}, nil
	}
	s := &submission{plan: plan, done: make(chan struct{})}
	select {
	case p.plans <- s:
	case <-ctx.Done():
		return Result{}, ctx.Err()
	}
	select {
	case <-s.done:
		return s.result, s.err
	case <-ctx.Done():
		return Result{}, ctx.Err()
	}
}

// BetweenPlans calls do while no plan is applied, so that pending partitions stay pending.
func (p *Planner) BetweenPlans(do func() error) error {
	p.applying.Lock()
	defer p.applying.Unlock()
	return do()
}

// Run applies plans until ctx ends.
func (p *Planner) Run(ctx context.Context) error {
	var fragments []fragment
	for {
		if len(fragments) == 0 {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case s := <-p.plans:
				fragments = p.split(fragments, s)
			}
		}
		for more := true; more && len(fragments) < queueSize; {
			select {
			case s := <-p.plans:
				fragments = p.split(fragments, s)
			default:
				more = false
			}
		}
		if len(fragments) > 0 {
			fragments = p.commit(ctx, fragments)
		}
	}
}

// commit applies as many fragments as fit in one command, and returns the others.
func (p *Planner) commit(ctx context.Context, fragments []fragment) []fragment {
	n, bytes, partitions := 0, 0, 0
	command := &fsm.ApplyPlan{}
	for n < len(fragments) && (n == 0 || bytes+fragments[n].bytes <= maxBytes && partitions+fragments[n].partitions <= maxPartitions) {
		bytes += fragments[n].bytes
		partitions += fragments[n].partitions
		command.Placements = append(command.Placements, fragments[n].placement)
		n++
	}
	p.applying.Lock()
	reply, err := p.log.Apply(ctx, fsm.NewCommand(command))
	p.applying.Unlock()
	err = cmp.Or(err, reply.Err)
	if err == nil && len(reply.Placed) != n {
		panic(fmt.Sprintf("planner: %d placements were applied, and the reply has %d", n, len(reply.Placed)))
	}
	for i, x := range fragments[:n] {
		if err != nil {
			x.submission.err = fmt.Errorf("apply the plan: %w", err)
		} else {
			x.submission.record(reply.Placed[i])
			if e := reply.Placed[i].Executions; e != nil {
				p.onPlaced(sheaf.NodeID(x.placement.Node), e)
			}
		}
		x.submission.fragmentDone()
	}
	return fragments[n:]
}

func (s *submission) record(placed fsm.PlacementResult) {
	s.result.Rejected += placed.Rejected
	if s.result.Reason == "" {
		s.result.Reason = placed.Reason
	}
	if e := placed.Executions; e != nil {
		for _, n := range e.Count {
			s.result.Placed += int(n)
		}
	}
}

// fragmentDone counts a fragment of the plan as done.
func (s *submission) fragmentDone() {
	s.remaining--
	if s.remaining <= 0 {
		close(s.done)
	}
}

// split appends the fragments of a plan, without placements that the newest state rules out.
func (p *Planner) split(fragments []fragment, s *submission) []fragment {
	snap := p.snapshot()
	before := len(fragments)
	run := snap.Run(s.plan.Run)
	limitReached := run != nil && reachedLimit(snap, run, s.plan.Kind)
	for _, x := range s.plan.Placements {
		reason := ""
		node := snap.Node(x.Node)
		switch {
		case run == nil || run.Status.Terminal() || run.Stopping() && s.plan.Kind != wire.Kind_KIND_MERGE:
			reason = "the run is over"
		case node == nil || !node.Placeable() || node.Session != x.Session:
			reason = fmt.Sprintf("node %s no longer takes placements", x.Node)
		case limitReached && node.Remote == "":
			reason = "the quota of the namespace is used up"
		}
		if reason != "" {
			s.result.Rejected += max(1, x.Partitions.Len())
			s.result.Reason = reason
			continue
		}
		if s.plan.Kind != wire.Kind_KIND_PARTITION {
			fragments = append(fragments, s.newFragment(x, nil))
			continue
		}
		for ranges := range slices.Chunk(splitLongRanges(x.Partitions), maxRanges) {
			fragments = append(fragments, s.newFragment(x, ranges))
		}
	}
	s.remaining = len(fragments) - before
	if s.remaining == 0 {
		close(s.done)
	}
	return fragments
}

// reachedLimit reports whether the quota of a run's namespace allows no more executions of a kind.
func reachedLimit(snap *state.Snapshot, r *state.Run, kind wire.Kind) bool {
	limit := snap.Quota(r.Job.Namespace).Limit
	if len(limit) == 0 || kind == wire.Kind_KIND_SPLIT || kind == wire.Kind_KIND_MERGE {
		return false
	}
	_, need := snap.Reserved(r)
	spare, _ := limit.Spare(snap.Used(r.Job.Namespace), need)
	return spare == 0
}

// splitLongRanges splits ranges that are too long for one command.
func splitLongRanges(ranges sheaf.Ranges) []sheaf.Range {
	var out []sheaf.Range
	for _, r := range ranges {
		for r.Last-r.First >= maxPartitions {
			out = append(out, sheaf.Range{First: r.First, Last: r.First + maxPartitions - 1})
			r.First += maxPartitions
		}
		out = append(out, r)
	}
	return out
}

func (s *submission) newFragment(x scheduler.Placement, ranges []sheaf.Range) fragment {
	f := &fsm.Placement{Run: string(s.plan.Run), Kind: s.plan.Kind, Node: string(x.Node), Session: x.Session, Backup: s.plan.Backup}
	n := 0
	for _, r := range ranges {
		f.First = append(f.First, uint32(r.First))
		f.Count = append(f.Count, uint32(r.Last-r.First+1))
		n += r.Last - r.First + 1
	}
	return fragment{submission: s, placement: f, partitions: max(1, n), bytes: proto.Size(f) + 8}
}
