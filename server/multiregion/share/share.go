// Package share represents this region to the home region of a run, like a client represents its node. The home
// assigns partitions, and this region's log runs them as a share; see state.Share. A Book translates in both directions:
// messages of the home into commands for this region's log, and the state of the shares into messages for the home. It
// has no clock, disk or network, and belongs to one session. The log holds everything that must survive it.
package share

import (
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// ResultsAtOnce is the most results in one message, at about 72 bytes each.
const ResultsAtOnce = 8192

// rangesAtOnce is how many ranges of partitions one command or message names: three varints each.
const rangesAtOnce = 4096

// Book holds the executions of one session with a home region that have not been reported.
type Book struct {
	home    string // name of the home region
	node    sheaf.NodeID
	session uint64
	due     map[sheaf.RunID]map[uint32]uint32 // attempt of the home, by partition
	shares  map[sheaf.RunID]uint64            // runs that the home has introduced, with their index there
	refused map[sheaf.RunID]string            // runs that this region cannot run, and why
	tell    map[sheaf.RunID]bool              // refused runs of which the home has to learn it, perhaps again

	adjusted map[sheaf.RunID]state.Adjusted // how the home schedules the runs in shares
}

// NewBook starts a session with a home region. node is the row of this region there.
func NewBook(home string, node sheaf.NodeID, session uint64) *Book {
	return &Book{
		home: home, node: node, session: session, due: map[sheaf.RunID]map[uint32]uint32{}, shares: map[sheaf.RunID]uint64{},
		refused: map[sheaf.RunID]string{}, tell: map[sheaf.RunID]bool{}, adjusted: map[sheaf.RunID]state.Adjusted{},
	}
}

// Accepted reports whether this region works for a home in its present state. After a restore there, or if another
// cluster has taken its name, an operator must accept it first.
func Accepted(snap *state.Snapshot, home state.Home) bool {
	for _, h := range snap.Homes() {
		if h.Region == home.Region {
			return h == home
		}
	}
	return true
}

// Hello returns the first message of the session: everything that the home has assigned to this region.
func (b *Book) Hello(snap *state.Snapshot, boot string) *wire.Hello {
	h := &wire.Hello{Node: string(b.node), Session: b.session, BootId: boot, Level: level.Newest}
	for r := range snap.Runs() {
		if r.Share == nil || r.Share.Home != b.home {
			continue
		}
		of := r.ID
		if r.Share.Lists != "" { // the home may have ended the run
			of = r.Share.Lists
		}
		var manifest []byte
		if r.Share.Manifest != (table.Digest{}) {
			manifest = r.Share.Manifest[:]
		}
		h.Kept, h.Created, h.Manifest = append(h.Kept, string(of)), append(h.Created, r.Share.Created), append(h.Manifest, manifest)
		if r.Share.Lists != "" {
			continue
		}
		queued, executing, finished := like(r), like(r), like(r)
		for _, x := range r.Partitions.Ranges(table.Set(sheaf.PartitionPending, sheaf.PartitionAssigned, sheaf.PartitionSucceeded,
			sheaf.PartitionFailed), 0, 0) {
			for i := x.First; i <= x.Last; i++ {
				row := r.Row(i)
				switch row.State {
				case sheaf.PartitionPending:
					state.AppendExecution(queued, i, wire.AtHome(row.Fence))
				case sheaf.PartitionAssigned:
					state.AppendExecution(executing, i, wire.AtHome(row.Fence))
				case sheaf.PartitionSucceeded, sheaf.PartitionFailed:
					state.AppendExecution(finished, i, wire.AtHome(row.Fence))
					continue
				default:
					continue
				}
				b.note(r.ID, i, wire.AtHome(row.Fence))
			}
		}
		h.Queued, h.Executing, h.Finished = add(h.Queued, queued), add(h.Executing, executing), add(h.Finished, finished)
	}
	return h
}

// share returns the share of the home's run, or nil. Another region may have a run with the same ID.
func (b *Book) share(snap *state.Snapshot, run sheaf.RunID) *state.Run {
	if r := snap.Run(run); r != nil && r.Share != nil && r.Share.Home == b.home {
		return r
	}
	return nil
}

func like(r *state.Run) *wire.Executions {
	return &wire.Executions{Run: string(r.ID), Generation: r.Generation}
}

func add(list []*wire.Executions, e *wire.Executions) []*wire.Executions {
	if len(e.First) == 0 {
		return list
	}
	return append(list, e)
}

func (b *Book) note(run sheaf.RunID, partition int, attempt uint32) {
	if b.due[run] == nil {
		b.due[run] = map[uint32]uint32{}
	}
	b.due[run][uint32(partition)] = attempt
}

func (b *Book) drop(run sheaf.RunID, partition, attempt uint32) {
	if b.due[run][partition] == attempt {
		delete(b.due[run], partition)
	}
}

// Welcome returns the commands for the home's answer to Hello.
func (b *Book) Welcome(snap *state.Snapshot, w *wire.Welcome) []*fsm.Command {
	for _, e := range w.Report {
		each(e, func(i, attempt uint32) { b.note(sheaf.RunID(e.Run), int(i), attempt) })
	}
	var all []*fsm.Command
	for _, e := range w.Kill {
		all = append(all, b.Drop(snap, e)...)
	}
	return all
}

// Open returns the command that makes a run of the home a share. Call Opened with its reply.
func (b *Book) Open(spec *wire.RunSpec, s *fsm.Share) *fsm.Command {
	delete(b.shares, sheaf.RunID(spec.Run))
	return fsm.NewCommand(&fsm.RegisterJob{Run: spec.Run, JobJson: spec.JobJson, Share: s})
}

// Opened records the reply to Open. If it was refused, the home learns the reason by Unprepared.
func (b *Book) Opened(spec *wire.RunSpec, s *fsm.Share, err error) {
	run := sheaf.RunID(spec.Run)
	if err != nil {
		b.refused[run], b.tell[run] = err.Error(), true
		return
	}
	b.shares[run], b.adjusted[run] = s.Created, state.Adjusted{Priority: int(spec.Priority), Paused: spec.Paused}
	delete(b.refused, run)
	delete(b.tell, run)
}

// Adjust returns the command that schedules a share as the home schedules its run, if they differ. Call it after Opened, and
// after the commands of Assign, which may continue a share that had ended.
func (b *Book) Adjust(snap *state.Snapshot, run sheaf.RunID) []*fsm.Command {
	r, want := b.share(snap, run), b.adjusted[run]
	if r == nil || r.Status.Terminal() || want.Priority == 0 || want.Priority == r.Priority() && want.Paused == r.Paused() {
		return nil
	}
	priority := uint32(want.Priority)
	return []*fsm.Command{
		fsm.NewCommand(&fsm.ChangeRun{Run: string(run), Priority: &priority, Held: &want.Paused}),
	}
}

// Assign returns the commands for partitions that the home assigns.
func (b *Book) Assign(snap *state.Snapshot, e *wire.Executions) []*fsm.Command {
	run := sheaf.RunID(e.Run)
	if r := b.share(snap, run); r == nil || r.Share.Created != b.shares[run] {
		if b.refused[run] == "" {
			b.refused[run] = "the region no longer has the run"
		}
		b.tell[run] = true
		return nil
	}
	return b.change(snap, e, func(c *fsm.ChangeShare, part *wire.Executions) {
		c.Assign = part
		each(part, func(i, attempt uint32) { b.note(sheaf.RunID(e.Run), int(i), attempt) })
	})
}

// Drop returns the commands for attempts that are no longer valid at home.
func (b *Book) Drop(snap *state.Snapshot, e *wire.Executions) []*fsm.Command {
	return b.change(snap, e, func(c *fsm.ChangeShare, part *wire.Executions) {
		c.Drop = part
		each(part, func(i, attempt uint32) { b.drop(sheaf.RunID(e.Run), i, attempt) })
	})
}

// change returns commands for the partitions in e, with at most rangesAtOnce ranges each.
func (b *Book) change(snap *state.Snapshot, e *wire.Executions, set func(*fsm.ChangeShare, *wire.Executions)) []*fsm.Command {
	r := b.share(snap, sheaf.RunID(e.Run))
	if r == nil || e.Kind != wire.Kind_KIND_PARTITION {
		return nil
	}
	if len(e.First) != len(e.Count) || len(e.First) != len(e.Attempt) {
		return nil
	}
	return changes(r, e, set)
}

func changes(r *state.Run, e *wire.Executions, set func(*fsm.ChangeShare, *wire.Executions)) []*fsm.Command {
	var all []*fsm.Command
	for lo := 0; lo < len(e.First); lo += rangesAtOnce {
		hi := min(lo+rangesAtOnce, len(e.First))
		c := &fsm.ChangeShare{Run: e.Run, Created: r.Share.Created}
		set(c,
			&wire.Executions{Run: e.Run, Generation: e.Generation, First: e.First[lo:hi], Count: e.Count[lo:hi], Attempt: e.Attempt[lo:hi]})
		all = append(all, fsm.NewCommand(c))
	}
	return all
}

// TakeBack chooses partitions that no node of this region has yet, the last ones first. The reply may be sent once the
// commands are applied.
func (b *Book) TakeBack(snap *state.Snapshot, t *wire.TakeBack) (*wire.TakenBack, []*fsm.Command) {
	back := &wire.Executions{Run: t.Run, Generation: t.Generation}
	if r := b.share(snap, sheaf.RunID(t.Run)); r != nil {
		left := int(t.Most)
		var chosen []int
		waiting := r.Ranges(sheaf.PartitionPending)
		for k := len(waiting) - 1; k >= 0 && left > 0; k-- {
			for i := waiting[k].Last; i >= waiting[k].First && left > 0; i-- {
				chosen = append(chosen, i)
				left--
			}
		}
		slices.Reverse(chosen)
		for _, i := range chosen {
			state.AppendExecution(back, i, wire.AtHome(r.Row(i).Fence))
		}
	}
	return &wire.TakenBack{Id: t.Id, Dropped: back}, b.Drop(snap, back)
}

// End returns the commands for the end of a run, or for its deletion. A run that the home does not know is deleted too:
// an operator has accepted the state of the home.
func (b *Book) End(snap *state.Snapshot, end *wire.RunEnd, status sheaf.RunStatus) []*fsm.Command {
	var all []*fsm.Command
	for r := range snap.Runs() {
		if r.Share != nil && r.Share.Home == b.home && string(r.Share.Lists) == end.Run {
			all = append(all, Finish(r, sheaf.RunCancelled, true)...)
		}
	}
	if r := b.share(snap, sheaf.RunID(end.Run)); r != nil && r.Share.Lists == "" {
		delete(b.shares, r.ID)
		delete(b.adjusted, r.ID)
		delete(b.due, r.ID)
		all = append(all, Finish(r, status, end.Delete || end.Unknown)...)
	}
	return all
}

// Finish returns the commands that end a share, and delete it if remove is set.
func Finish(r *state.Run, status sheaf.RunStatus, remove bool) []*fsm.Command {
	var all []*fsm.Command
	if !r.Status.Terminal() {
		all = append(all,
			fsm.NewCommand(&fsm.ChangeShare{Run: string(r.ID), Created: r.Share.Created,
				Status: string(status)}))
	}
	if remove {
		all = append(all, fsm.NewCommand(&fsm.DeleteRun{Run: string(r.ID)}))
	}
	return all
}

// Runs returns the runs with unreported executions, by ID.
func (b *Book) Runs() []sheaf.RunID { return slices.Sorted(maps.Keys(b.due)) }

// Ended returns results of a run that have not been reported, at most ResultsAtOnce, and counts them as reported.
func (b *Book) Ended(snap *state.Snapshot, run sheaf.RunID) *wire.Results {
	r, due := b.share(snap, run), b.due[run]
	if r == nil || len(due) == 0 {
		return nil
	}
	res := &wire.Results{Run: string(run), Generation: r.Generation, Node: string(b.node), Session: b.session}
	for _, i := range slices.Sorted(maps.Keys(due)) {
		if int(i) >= r.Partitions.Len() {
			continue // the home has other files than this region
		}
		row := r.Partitions.Row(int(i))
		if wire.AtHome(row.Fence) != due[i] || row.State != sheaf.PartitionSucceeded && row.State != sheaf.PartitionFailed {
			continue
		}
		report(res, r, i, row)
		delete(due, i)
		if len(res.Partition) == ResultsAtOnce {
			break
		}
	}
	if len(res.Partition) == 0 {
		return nil
	}
	return res
}

// Refuse records that this region cannot run its share of a run. The home learns it by Unprepared, and takes back what it
// has assigned.
func (b *Book) Refuse(run sheaf.RunID, why string) { b.refused[run], b.tell[run] = why, true }

// Unprepared returns a report for each run that this region cannot run, by ID.
func (b *Book) Unprepared(snap *state.Snapshot) []*wire.PrepareResult {
	for run := range b.due {
		if r := b.share(snap, run); r != nil && r.Stop == state.StopPrepare && len(b.due[run]) > 0 {
			delete(b.due, run)
			b.refused[run], b.tell[run] = r.Error, true
		}
	}
	var all []*wire.PrepareResult
	for _, run := range slices.Sorted(maps.Keys(b.tell)) {
		all = append(all, &wire.PrepareResult{Run: string(run), Error: b.refused[run]})
	}
	clear(b.tell)
	return all
}

// report adds the result of an ended partition.
func report(res *wire.Results, r *state.Run, i uint32, row table.Row) {
	outcome := sheaf.OutcomeSucceeded
	if row.State == sheaf.PartitionFailed {
		outcome = sheaf.OutcomeFailed
		if row.Failure == sheaf.FailLosses {
			outcome = sheaf.OutcomeLost
		}
		if m, stderr := r.Errors.TextOf(int(i)); m != "" {
			res.Text = append(res.Text, &wire.Text{Item: uint32(len(res.Partition)), Message: m, Stderr: stderr})
		}
	}
	res.Partition = append(res.Partition, i)
	res.Attempt = append(res.Attempt, wire.AtHome(row.Fence))
	res.Outcome = append(res.Outcome, byte(outcome))
	res.Failure = append(res.Failure, byte(row.Failure))
	res.ExitCode = append(res.ExitCode, row.ExitCode)
	res.StartedMs = append(res.StartedMs, row.StartedMs)
	res.DurationMs = append(res.DurationMs, row.DurationMs)
	res.CpuMs = append(res.CpuMs, row.CPUMs)
	res.PeakMemoryKib = append(res.PeakMemoryKib, row.PeakKiB)
	res.Digest = append(res.Digest, row.Output[:]...)
}

// Answered returns the commands for the home's answers: outputs that do not count are forgotten.
func (b *Book) Answered(snap *state.Snapshot, a *wire.Answers) []*fsm.Command {
	not := &wire.Executions{Run: a.Run, Generation: a.Generation}
	for k, v := range a.Verdict {
		if v == byte(wire.Verdict_VERDICT_SUPERSEDED) || v == byte(wire.Verdict_VERDICT_CANCELLED) {
			state.AppendExecution(not, int(a.Partition[k]), a.Attempt[k])
		}
	}
	return b.Drop(snap, not)
}

// each calls do for each execution in e. The columns come from another region: if their lengths differ, it stops at
// the end of the shortest.
func each(e *wire.Executions, do func(partition, attempt uint32)) {
	for k, first := range e.First[:min(len(e.First), len(e.Count), len(e.Attempt))] {
		for i := range min(e.Count[k], sheaf.MaxPartitions) {
			do(first+i, e.Attempt[k])
		}
	}
}
