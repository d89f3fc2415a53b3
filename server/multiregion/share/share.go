// Package share represents this region to the home region of a run, like a client represents its node. The home
// assigns partitions, and this region's log runs them as a share; see state.Share. A Ledger translates in both directions:
// messages of the home into commands for this region's log, and the state of the shares into messages for the home. It
// has no clock, disk or network, and belongs to one session. The log holds everything that must survive it.
package share

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// MaxResults is the maximum number of results in one message, at about 72 bytes each.
const MaxResults = 8192

// maxRanges is how many ranges of partitions one command or message names: three varints each.
const maxRanges = 4096

// Ledger holds the executions of one session with a home region that have not been reported.
type Ledger struct {
	home             string // name of the home region
	node             sheaf.NodeID
	session          uint64
	unreported       map[sheaf.RunID]map[uint32]uint32 // attempt of the home, by partition
	shares           map[sheaf.RunID]uint64            // runs that the home has introduced, with their index there
	rejections       map[sheaf.RunID]string            // runs that this region cannot run, and why
	unsentRejections map[sheaf.RunID]bool              // rejected runs that must be reported to the home, perhaps again

	adjustments map[sheaf.RunID]state.Adjustments // how the home schedules the runs in shares
	restarts    map[sheaf.RunID]sheaf.UsageTotals // as last reported, for the runs in unreported
	warnings    map[sheaf.RunID]int               // how many have been reported, for the same runs
	images      map[sheaf.RunID]bool              // whether the digest has been reported, likewise
}

// NewLedger starts a session with a home region. node is the row of this region there.
func NewLedger(home string, node sheaf.NodeID, session uint64) *Ledger {
	return &Ledger{
		images: map[sheaf.RunID]bool{},
		home:   home, node: node, session: session, unreported: map[sheaf.RunID]map[uint32]uint32{}, shares: map[sheaf.RunID]uint64{},
		rejections: map[sheaf.RunID]string{}, unsentRejections: map[sheaf.RunID]bool{}, adjustments: map[sheaf.RunID]state.Adjustments{},
		restarts: map[sheaf.RunID]sheaf.UsageTotals{}, warnings: map[sheaf.RunID]int{},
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
func (l *Ledger) Hello(snap *state.Snapshot, boot string) *wire.Hello {
	h := &wire.Hello{Node: string(l.node), Session: l.session, BootId: boot, Level: level.Newest, LogLevel: snap.Level()}
	for r := range snap.Runs() {
		if r.Share == nil || r.Share.Home != l.home {
			continue
		}
		homeRun := r.ID
		if r.Share.Lists != "" { // the home may have ended the run
			homeRun = r.Share.Lists
		}
		var manifest []byte
		if r.Share.Manifest != (table.Digest{}) {
			manifest = r.Share.Manifest[:]
		}
		h.Kept, h.Created, h.Manifest = append(h.Kept, string(homeRun)), append(h.Created, r.Share.Created), append(h.Manifest, manifest)
		if r.Share.Lists != "" {
			continue
		}
		queued, executing, finished := newExecutions(r), newExecutions(r), newExecutions(r)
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
				l.track(r.ID, i, wire.AtHome(row.Fence))
			}
		}
		h.Queued, h.Executing, h.Finished = appendNonEmpty(h.Queued, queued), appendNonEmpty(h.Executing, executing),
			appendNonEmpty(h.Finished, finished)
	}
	return h
}

// share returns the share of the home's run, or nil. Another region may have a run with the same ID.
func (l *Ledger) share(snap *state.Snapshot, run sheaf.RunID) *state.Run {
	if r := snap.Run(run); r != nil && r.Share != nil && r.Share.Home == l.home {
		return r
	}
	return nil
}

func newExecutions(r *state.Run) *wire.Executions {
	return &wire.Executions{Run: string(r.ID), Generation: r.Generation}
}

func appendNonEmpty(list []*wire.Executions, e *wire.Executions) []*wire.Executions {
	if len(e.First) == 0 {
		return list
	}
	return append(list, e)
}

func (l *Ledger) track(run sheaf.RunID, partition int, attempt uint32) {
	if l.unreported[run] == nil {
		l.unreported[run] = map[uint32]uint32{}
	}
	l.unreported[run][uint32(partition)] = attempt
}

func (l *Ledger) untrack(run sheaf.RunID, partition, attempt uint32) {
	if l.unreported[run][partition] == attempt {
		delete(l.unreported[run], partition)
	}
}

// Welcome returns the commands for the home's reply to Hello.
func (l *Ledger) Welcome(snap *state.Snapshot, w *wire.Welcome) []*fsm.Command {
	for _, e := range w.Report {
		forEachExecution(e, func(i, attempt uint32) { l.track(sheaf.RunID(e.Run), int(i), attempt) })
	}
	var commands []*fsm.Command
	for _, e := range w.Kill {
		commands = append(commands, l.Drop(snap, e)...)
	}
	return commands
}

// Open returns the command that creates the share of a run of the home. Call Opened with its reply.
func (l *Ledger) Open(spec *wire.RunSpec, s *fsm.Share) *fsm.Command {
	delete(l.shares, sheaf.RunID(spec.Run))
	return fsm.NewCommand(&fsm.RegisterJob{Run: spec.Run, JobJson: spec.JobJson, Share: s})
}

// Opened records the reply to Open. If it was rejected, Rejections reports the reason to the home.
func (l *Ledger) Opened(spec *wire.RunSpec, s *fsm.Share, err error) {
	run := sheaf.RunID(spec.Run)
	if err != nil {
		l.rejections[run], l.unsentRejections[run] = err.Error(), true
		return
	}
	l.shares[run], l.adjustments[run] = s.Created, state.Adjustments{Priority: int(spec.Priority), Paused: spec.Paused}
	delete(l.rejections, run)
	delete(l.unsentRejections, run)
}

// Adjust returns the command that schedules a share as the home schedules its run, if they differ. Call it after Opened, and
// after the commands of Assign, which may resume a share that had ended.
func (l *Ledger) Adjust(snap *state.Snapshot, run sheaf.RunID) []*fsm.Command {
	r, want := l.share(snap, run), l.adjustments[run]
	want.Paused = want.Paused || r != nil && r.Adjustments.Locked // by an administrator of this region
	if r == nil || r.Status.Terminal() || want.Priority == 0 || want.Priority == r.Priority() && want.Paused == r.Paused() {
		return nil
	}
	priority := uint32(want.Priority)
	return []*fsm.Command{
		fsm.NewCommand(&fsm.ChangeRun{Run: string(run), Priority: &priority, Held: &want.Paused}),
	}
}

// Assign returns the commands for partitions that the home assigns.
func (l *Ledger) Assign(snap *state.Snapshot, e *wire.Executions) []*fsm.Command {
	run := sheaf.RunID(e.Run)
	if r := l.share(snap, run); r == nil || r.Share.Created != l.shares[run] {
		if l.rejections[run] == "" {
			l.rejections[run] = "the region no longer has the run"
		}
		l.unsentRejections[run] = true
		return nil
	}
	return l.change(snap, e, func(c *fsm.ChangeShare, part *wire.Executions) {
		c.Assign = part
		forEachExecution(part, func(i, attempt uint32) { l.track(sheaf.RunID(e.Run), int(i), attempt) })
	})
}

// Drop returns the commands for attempts that are no longer valid at home.
func (l *Ledger) Drop(snap *state.Snapshot, e *wire.Executions) []*fsm.Command {
	return l.change(snap, e, func(c *fsm.ChangeShare, part *wire.Executions) {
		c.Drop = part
		forEachExecution(part, func(i, attempt uint32) { l.untrack(sheaf.RunID(e.Run), i, attempt) })
	})
}

// change returns commands for the partitions in e, with at most maxRanges ranges each.
func (l *Ledger) change(snap *state.Snapshot, e *wire.Executions, set func(*fsm.ChangeShare, *wire.Executions)) []*fsm.Command {
	r := l.share(snap, sheaf.RunID(e.Run))
	if r == nil || e.Kind != wire.Kind_KIND_PARTITION {
		return nil
	}
	if len(e.First) != len(e.Count) || len(e.First) != len(e.Attempt) {
		return nil
	}
	return changeCommands(r, e, set)
}

func changeCommands(r *state.Run, e *wire.Executions, set func(*fsm.ChangeShare, *wire.Executions)) []*fsm.Command {
	var commands []*fsm.Command
	for lo := 0; lo < len(e.First); lo += maxRanges {
		hi := min(lo+maxRanges, len(e.First))
		c := &fsm.ChangeShare{Run: e.Run, Created: r.Share.Created}
		set(c,
			&wire.Executions{Run: e.Run, Generation: e.Generation, First: e.First[lo:hi], Count: e.Count[lo:hi], Attempt: e.Attempt[lo:hi]})
		commands = append(commands, fsm.NewCommand(c))
	}
	return commands
}

// Retract chooses partitions that no node of this region has yet, the last ones first. The reply may be sent once the
// commands are applied, and no partition may be placed until then.
func (l *Ledger) Retract(snap *state.Snapshot, t *wire.TakeBack) (*wire.TakenBack, []*fsm.Command) {
	retracted := &wire.Executions{Run: t.Run, Generation: t.Generation}
	if r := l.share(snap, sheaf.RunID(t.Run)); r != nil {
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
			state.AppendExecution(retracted, i, wire.AtHome(r.Row(i).Fence))
		}
	}
	return &wire.TakenBack{Id: t.Id, Dropped: retracted}, l.Drop(snap, retracted)
}

// End returns the commands for the end of a run, or for its deletion. A run that the home does not know is deleted too:
// an operator has accepted the state of the home.
func (l *Ledger) End(snap *state.Snapshot, end *wire.RunEnd) []*fsm.Command {
	var commands []*fsm.Command
	for r := range snap.Runs() {
		if r.Share != nil && r.Share.Home == l.home && string(r.Share.Lists) == end.Run {
			commands = append(commands, Finish(r, sheaf.RunCancelled, true)...)
		}
	}
	if r := l.share(snap, sheaf.RunID(end.Run)); r != nil && r.Share.Lists == "" {
		delete(l.shares, r.ID)
		delete(l.adjustments, r.ID)
		clear(l.unreported[r.ID]) // Ended forgets the run, once it has reported the last restarts
		// A home that no longer has the run sends no status. The share may have missed the end, and must end before it is deleted.
		status := cmp.Or(sheaf.RunStatus(end.Status), sheaf.RunCancelled)
		commands = append(commands, Finish(r, status, end.Delete || end.Unknown)...)
	}
	return commands
}

// Finish returns the commands that end a share, and delete it if remove is set.
func Finish(r *state.Run, status sheaf.RunStatus, remove bool) []*fsm.Command {
	var commands []*fsm.Command
	if !r.Status.Terminal() {
		commands = append(commands,
			fsm.NewCommand(&fsm.ChangeShare{Run: string(r.ID), Created: r.Share.Created,
				Status: string(status)}))
	}
	if remove {
		commands = append(commands, fsm.NewCommand(&fsm.DeleteRun{Run: string(r.ID)}))
	}
	return commands
}

// Runs returns the runs that may have something to report, by ID.
func (l *Ledger) Runs() []sheaf.RunID { return slices.Sorted(maps.Keys(l.unreported)) }

// Warnings returns the warnings of a share that have not been reported, and counts them as reported. Send them before the
// results of the same snapshot, which may end the run.
func (l *Ledger) Warnings(snap *state.Snapshot, run sheaf.RunID) (reports []*wire.PrepareResult) {
	r := l.share(snap, run)
	if r == nil {
		return nil
	}
	if r.Image != "" && !l.images[run] {
		l.images[run], reports = true, append(reports, &wire.PrepareResult{Run: string(run), Digest: r.Image})
	}
	all := r.Manifest.Warnings
	for _, w := range all[min(l.warnings[run], len(all)):] {
		reports = append(reports, &wire.PrepareResult{Run: string(run), Warning: w})
	}
	l.warnings[run] = len(all)
	return reports
}

// Ended returns results of a run that have not been reported, at most MaxResults, and counts them as reported. New restarts
// are reported even without a result, since the run may be stopped before it has one.
func (l *Ledger) Ended(snap *state.Snapshot, run sheaf.RunID) *wire.Results {
	r, unreported := l.share(snap, run), l.unreported[run]
	if r == nil || r.Status.Terminal() && len(unreported) == 0 {
		defer delete(l.unreported, run)
		defer delete(l.restarts, run)
		defer delete(l.warnings, run)
		defer delete(l.images, run)
	}
	if r == nil {
		return nil
	}
	res := &wire.Results{Run: string(run), Generation: r.Generation, Node: string(l.node), Session: l.session}
	protection := snap.Protection()
	awaitsCopies := !r.Status.Terminal() && fsm.NeedsCopies(protection, r)
	for _, i := range slices.Sorted(maps.Keys(unreported)) {
		if int(i) >= r.Partitions.Len() {
			continue // the home has other files than this region
		}
		row := r.Partitions.Row(int(i))
		if wire.AtHome(row.Fence) != unreported[i] || row.State != sheaf.PartitionSucceeded && row.State != sheaf.PartitionFailed {
			continue
		}
		if awaitsCopies && row.State == sheaf.PartitionSucceeded && protection.IsExposed(row.Holders()) {
			continue // the home counts what a region reports as protected
		}
		appendResult(res, r, i, row)
		res.Content = append(res.Content, row.Content)
		delete(unreported, i)
		if len(res.Partition) == MaxResults {
			break
		}
	}
	if len(res.Partition) == 0 && r.Restarts[""] == l.restarts[run] {
		return nil
	}
	if u, ok := r.Restarts[""]; ok {
		l.restarts[run] = u
		res.Restarts = &wire.Restarts{Attempts: u.Attempts, Stopped: u.Stopped, DurationMs: u.DurationMs, CpuMs: u.CPUMs,
			PeakMemoryBytes: u.PeakMem, Preempted: u.Preempted}
	}
	return res
}

// Reject records that this region cannot run its share of a run. Rejections reports it to the home, which retracts what it
// has assigned.
func (l *Ledger) Reject(run sheaf.RunID, reason string) {
	l.rejections[run], l.unsentRejections[run] = reason, true
}

// Rejections returns a report for each run that this region cannot run, by ID.
func (l *Ledger) Rejections(snap *state.Snapshot) []*wire.PrepareResult {
	for run := range l.unreported {
		if r := l.share(snap, run); r != nil && r.Stop == state.StopPrepare && len(l.unreported[run]) > 0 {
			clear(l.unreported[run])
			reason := r.Error
			if len(r.Prepare) > 0 { // the home adds the same introduction
				reason = r.Prepare[0].Error
			}
			l.Reject(run, reason)
		}
	}
	var reports []*wire.PrepareResult
	for _, run := range slices.Sorted(maps.Keys(l.unsentRejections)) {
		reports = append(reports, &wire.PrepareResult{Run: string(run), Error: l.rejections[run]})
	}
	clear(l.unsentRejections)
	return reports
}

// appendResult adds the result of an ended partition.
func appendResult(res *wire.Results, r *state.Run, i uint32, row table.Row) {
	outcome := sheaf.OutcomeSucceeded
	if row.State == sheaf.PartitionFailed {
		outcome = sheaf.OutcomeFailed
		if row.Failure == sheaf.FailLosses {
			outcome = sheaf.OutcomeLost
		}
		if m, stderr := r.Errors.Text(int(i)); m != "" {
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

// HandleVerdicts returns the commands for the home's verdicts: outputs that do not count are forgotten.
func (l *Ledger) HandleVerdicts(snap *state.Snapshot, a *wire.Answers) []*fsm.Command {
	invalid := &wire.Executions{Run: a.Run, Generation: a.Generation}
	for k, v := range a.Verdict {
		if v == byte(wire.Verdict_VERDICT_SUPERSEDED) || v == byte(wire.Verdict_VERDICT_CANCELLED) {
			state.AppendExecution(invalid, int(a.Partition[k]), a.Attempt[k])
		}
	}
	return l.Drop(snap, invalid)
}

// forEachExecution calls visit for each execution in e. The columns come from another region: if their lengths differ, it stops at
// the end of the shortest.
func forEachExecution(e *wire.Executions, visit func(partition, attempt uint32)) {
	for k, first := range e.First[:min(len(e.First), len(e.Count), len(e.Attempt))] {
		for i := range min(e.Count[k], sheaf.MaxPartitions) {
			visit(first+i, e.Attempt[k])
		}
	}
}
