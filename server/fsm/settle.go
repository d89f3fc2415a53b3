package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// A downstream partition counts only while the digest of what it has read equals that of the present outputs upstream. Commands note the
// partitions for which that may have changed, and settleStages restores it before the entry ends.

// allRows is the range of all partitions of any run.
var allRows = sheaf.Range{Last: sheaf.MaxPartitions}

// unsettled has the partitions of a downstream run that an entry has yet to settle.
type unsettled struct {
	r    *state.RunTxn
	rows []sheaf.Range // in any order
}

// unsettle notes partitions of a run, if it is a downstream one.
func (s *step) unsettle(r *state.RunTxn, rows sheaf.Range) {
	if !r.IsDownstream() {
		return
	}
	i := slices.IndexFunc(s.unsettled, func(u unsettled) bool { return u.r == r })
	if i < 0 {
		s.unsettled = append(s.unsettled, unsettled{r, []sheaf.Range{rows}})
		return
	}
	switch u := &s.unsettled[i]; {
	case rows == allRows:
		u.rows = []sheaf.Range{rows}
	case u.rows[0] == allRows:
	case u.rows[len(u.rows)-1].Last+1 == rows.First:
		u.rows[len(u.rows)-1].Last = rows.Last
	default:
		u.rows = append(u.rows, rows)
	}
}

// unsettleBelow notes the partitions that read some of a run in the stages after it. Call it right after these were committed, or after one
// has lost its output: later, two members of a group that were lost together would hide each other.
func (s *step) unsettleBelow(up *state.RunTxn, rows sheaf.Range) {
	for _, id := range up.Dependents {
		r := s.Run(id)
		switch {
		case r == nil || !slices.Contains(r.Stage.Upstream, up.ID):
		case rows == allRows || r.Links == nil:
			s.unsettle(r, rows)
		default:
			for k, link := range r.Links {
				if r.Stage.Upstream[k] == up.ID {
					s.atOnce(func() { s.unsettleReaders(r, link, up.Table().View(), rows) })
				}
			}
		}
	}
}

// atOnce runs a search, unless a planted fault puts it off until the entry has made all its changes.
func (s *step) atOnce(search func()) {
	if PlantedFault == faultLateSearch {
		s.lateSearches = append(s.lateSearches, search)
	} else {
		search()
	}
}

// unsettleReaders notes the readers of the groups that some upstream partitions have completed, or were the first to leave.
func (s *step) unsettleReaders(r *state.RunTxn, link *state.Link, up *table.Table, rows sheaf.Range) {
	var searched map[uint32]bool
	for member := rows.First; member <= rows.Last; member++ {
		group := link.Group(member)
		if members := link.Members(group); len(members) > 1 {
			if searched[group] {
				continue
			}
			if member < rows.Last {
				if searched == nil {
					searched = map[uint32]bool{}
				}
				searched[group] = true
			}
			if missesAnother(up, members, member) {
				continue
			}
		}
		for _, reader := range link.Readers(group) {
			s.unsettle(r, oneRow(int(reader)))
		}
	}
}

// missesAnother reports whether a group has another member without an output. It searches outwards from the given one, so all commits of a
// group together take a few probes each, in any order.
func missesAnother(up *table.Table, members []uint32, member int) bool {
	n := len(members)
	at, _ := slices.BinarySearch(members, uint32(member))
	for distance := 1; distance <= n/2; distance++ {
		if !committed.Has(up.State(int(members[(at+distance)%n]))) || !committed.Has(up.State(int(members[(at-distance+n)%n]))) {
			return true
		}
	}
	return false
}

func oneRow(i int) sheaf.Range { return sheaf.Range{First: i, Last: i} }

// settleStages settles what was noted, the earlier stages first.
func (s *step) settleStages() {
	for len(s.unsettled)+len(s.lateSearches) > 0 {
		if len(s.lateSearches) > 0 {
			s.lateSearches[0]()
			s.lateSearches = s.lateSearches[1:]
			continue
		}
		slices.SortFunc(s.unsettled, func(a, b unsettled) int { return cmp.Compare(a.r.Created, b.r.Created) })
		u := s.unsettled[0]
		s.unsettled = s.unsettled[1:]
		if u.r.Status != sheaf.RunPending && u.r.Status != sheaf.RunSplitting && u.r.Status != sheaf.RunRunning {
			continue
		}
		s.reply.Freed = append(s.reply.Freed, u.r.ID)
		s.followUpstream(u.r)
		s.settle(u.r, u.rows...)
		s.advance(u.r)
	}
}

// settling is one pass over partitions of a downstream run.
type settling struct {
	*step
	r        *state.RunTxn
	upstream *state.Upstream
	origins  *state.Origins
	// The partitions that go from waiting to another state. Changed as ranges, whole pages stay without data.
	reused, skipped sheaf.Ranges
}

// settle brings partitions in line with the outputs upstream. It returns how many of them have not succeeded in an upstream run that has
// ended.
func (s *step) settle(r *state.RunTxn, rows ...sheaf.Range) (failedAbove int) {
	if r.Partitions == nil || r.Reuse.Pending || r.Stopping() || r.Status.Terminal() {
		return 0
	}
	t, upstream, origins, isOutdated := r.Table(), s.Upstream(r.Run), s.Origins(), false
	for _, x := range rows {
		pass := settling{step: s, r: r, upstream: upstream, origins: origins}
		for i := x.First; i <= min(x.Last, t.Len()-1); i++ {
			if input := upstream.Input(i); input != 0 {
				pass.release(i, input)
				isOutdated = isOutdated || upstream.IsOutdated(i)
			} else if pass.hold(i) {
				failedAbove++
			}
		}
		for _, y := range pass.reused {
			t.Transition(y.First, y.Last, pending|waiting, sheaf.PartitionReused, false)
			s.unsettleBelow(r, y)
		}
		for _, y := range pass.skipped {
			t.Transition(y.First, y.Last, pending|waiting, sheaf.PartitionCancelled, false)
		}
	}
	if isOutdated {
		s.stop(r, state.StopAfterRun, fmt.Sprintf("the outputs of run %s have changed since the glob was applied to them: "+
			"repeat the command, which reuses what is still valid", r.Stage.Upstream[0]))
	}
	return failedAbove
}

// release handles a partition whose upstream outputs are all committed, and have this digest.
func (p *settling) release(i int, input uint64) {
	t := p.r.Table()
	row := t.Row(i)
	switch row.State {
	case sheaf.PartitionCancelled: // only a retry brings it back
		return
	case sheaf.PartitionReused:
		if m, ok := p.origins.Candidate(p.r.Run, i); !ok || m.Row.Input == input { // the merge finds a lost one
			return
		}
		row = p.discard(i, row)
	case sheaf.PartitionPending, table.Waiting:
		if row.Fence == 0 && row.Generation == 0 && p.hasCandidate(i, input) {
			p.reused = p.reused.Add(i)
			return
		}
		if row.Input != input && row.Fence > 0 { // its failures and its checkpoint belong to another input
			row = p.discard(i, row)
		}
	default:
		if row.Input == input || PlantedFault == faultKeepOutdated && row.State == sheaf.PartitionAssigned {
			return
		}
		row = p.discard(i, row)
	}
	if row.State != sheaf.PartitionPending || row.Input != input {
		row.State, row.Input = sheaf.PartitionPending, input
		t.Set(i, row)
	}
}

func (p *settling) hasCandidate(i int, input uint64) bool {
	m, ok := p.origins.Candidate(p.r.Run, i)
	return ok && (m.Row.Input == input || PlantedFault == faultAnyInput) && p.origins.Reachable(m)
}

// hold handles a partition that misses an upstream output. It reports whether one has failed permanently.
func (p *settling) hold(i int) (hasFailed bool) {
	gap := p.upstream.Gap(i)
	t := p.r.Table()
	switch state := t.View().State(i); {
	case state == sheaf.PartitionCancelled:
	case (pending | waiting).Has(state) && gap.IsFinal:
		p.skipped = p.skipped.Add(i)
	case state == sheaf.PartitionPending:
		t.Transition(i, i, pending, table.Waiting, false)
	case gap.HasFailed: // it has read an output that is no longer valid
		p.discard(i, t.Row(i))
		p.skipped = p.skipped.Add(i)
	}
	return gap.HasFailed
}

// discard ends the attempts at a partition at no cost, and drops its output or its failure. It returns the pending row.
func (p *settling) discard(i int, row table.Row) table.Row {
	r := p.r
	if r.Backups > 0 {
		if other := p.Backup(r.ID, uint32(i)); other != nil {
			p.DeleteBackup(r, other)
		}
	}
	if r.Carryovers > 0 {
		p.discardCheckpoint(p.Carryover(r, uint32(i)))
		p.DeleteCarryover(r, uint32(i))
	}
	if r.AwaitsMemory(row) && r.AwaitingMemory > 0 {
		r.Change().AwaitingMemory--
	}
	if row.Failures > 0 || row.Failure != sheaf.FailNone {
		r.Succeeded(i)
	}
	if committed.Has(row.State) {
		p.dropOutput(r, i, row)
	} else {
		r.Table().Set(i, invalidatedRow(row))
	}
	if !slices.Contains(p.reply.Invalidated, r.ID) {
		p.reply.Invalidated = append(p.reply.Invalidated, r.ID)
	}
	return r.Table().Row(i)
}

// awaitsLostInput reports whether an upstream run makes an input of a partition again. It has it do so if the output is out of reach.
func (s *step) awaitsLostInput(r *state.RunTxn, i int) (awaits bool) {
	upstream, origins := s.Upstream(r.Run), s.Origins()
	for k := 0; upstream != nil && k < len(upstream.Runs); k++ {
		up := upstream.Runs[k]
		if up.Status.Terminal() || up.Result.Publishing {
			continue
		}
		lost := &wire.Executions{Run: string(up.ID)}
		for _, member := range upstream.Members(k, i) {
			if m, ok := upstream.Origin(k, member); ok && origins.Reachable(m) {
				continue
			}
			attempt := uint32(0)
			if row := up.Partitions.Row(int(member)); row.State == sheaf.PartitionSucceeded {
				attempt = row.Attempt
			}
			lost.Add(int(member), attempt)
		}
		if len(lost.First) == 0 {
			continue
		}
		awaits = s.invalidateOutput(&InvalidateOutput{Outputs: lost}) == nil || awaits
		s.reply.Freed, s.reply.Invalidated = append(s.reply.Freed, up.ID), append(s.reply.Invalidated, up.ID)
	}
	return awaits
}
