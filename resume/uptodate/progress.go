package uptodate

import (
	"io"
	"io/fs"
	"iter"
	"slices"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// State is the state of a unit when the run starts.
type State uint8

// The states.
const (
	Pending  State = iota
	Done           // an earlier run has finished it
	Skipped        // it is new, and the mode is OnlyFailed
	Withheld       // it would have to run, but the files that its task has edited cannot be saved first
)

// Progress is what earlier runs have finished when this one starts.
type Progress struct {
	run *run

	states    []State          // by item
	reasons   map[int32]string // why the items with an earlier success run again; only for DryRun
	finished  int              // successes that count
	batches   [][]int32        // all of them, by their first items
	continued []int            // the first item of each finished task that had continued from a checkpoint

	stdout  *journal.StdoutStore
	replays []replay // by item

	outdated    pinnedItems // see Err
	isUnchanged bool
	startsOver  bool
	since       int64 // see journal.Header
	earlierRuns []journal.Period
}

// replay is stdout of an earlier run, which is printed in the place of an item.
type replay struct {
	item, count  int32
	offset, size int64
}

// State returns the state of a unit.
func (p *Progress) State(unit int) State {
	first, _ := p.run.plan.Range(unit)
	return p.states[first]
}

// IsUnchanged reports whether nothing has to run, and the same results count as after the earlier run.
func (p *Progress) IsUnchanged() bool { return p.isUnchanged }

// Started returns when this run began.
func (p *Progress) Started() int64 { return p.run.started }

// FinishedTasks returns the number of tasks that the items which are done have had.
func (p *Progress) FinishedTasks() int { return p.finished }

// Reason returns why the task of some pending units runs. It is valid only with DryRun.
func (p *Progress) Reason(units []int32) string {
	for item := range p.run.plan.items(units) {
		if reason := p.reasons[int32(item)]; reason != "" {
			return reason
		}
	}
	return "it is new, or has not finished"
}

// StartsOver reports whether nothing that tasks of the earlier run have left may be used: that was not requested, or the command has
// changed.
func (p *Progress) StartsOver() bool { return p.startsOver }

// WrittenEarlier reports whether a file last changed during an earlier run of this command. It may be called concurrently.
func (p *Progress) WrittenEarlier(info fs.FileInfo) bool {
	return journal.AnyHas(p.earlierRuns, deps.ChangeTime(info))
}

// TraceRequest returns what the nodes need to trace the tasks.
func (p *Progress) TraceRequest() deps.Request {
	scope := p.run.paths.Scope
	return deps.Request{Roots: scope.Roots, Own: scope.Own, ByTime: p.run.opts.ByTime}
}

// Batches returns the batches that have to run, and the number of all.
func (p *Progress) Batches() (pending []Batch, total int) {
	for number, items := range p.batches {
		if p.states[items[0]] == Pending {
			pending = append(pending, Batch{number, items})
		}
	}
	return pending, len(p.batches)
}

// BatchOf returns the items of the batch that begins with an item, or nil.
func (p *Progress) BatchOf(first int) []int32 {
	i, found := slices.BinarySearchFunc(p.batches, first, func(batch []int32, first int) int { return int(batch[0]) - first })
	if !found {
		return nil
	}
	return p.batches[i]
}

// Continued returns how many finished tasks had continued from a checkpoint, and an item of one.
func (p *Progress) Continued() (tasks, item int) {
	if len(p.continued) == 0 {
		return 0, 0
	}
	return len(p.continued), p.continued[0]
}

// Replay calls emit, in the order of the list, for each finished task that printed something, has not been replayed, and begins before an
// item. The task had count items, starting with first. The Recorder must still be open.
func (p *Progress) Replay(before int, emit func(first, count int, stdout io.Reader) error) error {
	for len(p.replays) > 0 && int(p.replays[0].item) < before {
		r := p.replays[0]
		if err := emit(int(r.item), int(r.count), p.stdout.Read(r.offset, r.size)); err != nil {
			return err
		}
		p.replays = p.replays[1:]
	}
	return nil
}

// Stdouts returns the first item and the stdout of each task that Replay has not reached. The Recorder must still be open.
func (p *Progress) Stdouts() iter.Seq2[int, io.Reader] {
	return func(yield func(int, io.Reader) bool) {
		for _, r := range p.replays {
			if !yield(int(r.item), p.stdout.Read(r.offset, r.size)) {
				return
			}
		}
	}
}
