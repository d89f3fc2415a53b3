package uptodate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRuns bounds the periods in the header. Beyond it, the oldest two are joined.
const maxRuns = 256

// Start decides which items are done, reports that, and replaces the journal by one that has only what still counts. With DryRun, the
// Recorder records nothing.
func (e *Earlier) Start(plan Plan) (*Progress, *Recorder, error) {
	defer e.Close()
	h, r := &e.history, e.newRun(plan)
	if e.opts.Prune && plan.Items == 0 && h.Exists() { // the program that lists them may have failed
		return nil, nil, sheaf.Invalid.New("-prune: there are no items").WithHint("correct the list, or remove the outputs yourself")
	}
	var err error
	if r.redone, err = findRedone(e.opts.Redo, &plan, h.Exists()); err != nil {
		return nil, nil, err
	}
	r.measureClocks()
	list := newItemList(r, e)
	r.repeats = list.repeats()
	p := &Progress{run: r, states: make([]State, plan.Items), earlierRuns: h.Runs, since: h.Since}
	found := &findings{run: r, notes: e.amendment.notes, warnings: e.amendment.warnings}
	if err := list.check(p.states, found); err != nil {
		return nil, nil, err
	}

	command := compareCommand(r, e)
	c := newComparer(r, e, list, command)
	p.startsOver = e.opts.Mode == All || e.opts.Rerun || !h.Exists() || command.change.all != "" || c.hasStaleCheckpoints()
	verdict := c.checkTraces()
	edited := c.findEditedShared()
	doubt := c.findDoubt(verdict, edited)
	if doubt != nil && e.opts.DryRun {
		found.warnings, doubt = append(found.warnings, "a real run would stop: "+phrase.WithHint(doubt)), nil
	}
	if err := cmp.Or(e.opts.Context.Err(), doubt); err != nil {
		return nil, nil, err
	}

	r.started = netfs.Boundary()
	if p.startsOver {
		p.since = r.started
	}
	rec := newRecorder(r, c.originals, command.watched, e.stdoutLimit)
	rec.variables = c.variables.present.ID
	rec.products.Follow(e.fallback)
	p.stdout = rec.stdout
	head := nextHeader(h, p, command.change)
	head.Place, head.IsPortable = r.place, e.contents.IsPortable
	next, err := beginRewrite(c, rec, head, p.states, slices.Concat(command.parts, command.ignored))
	if err == nil {
		v := &revision{run: r, earlier: e, list: list, compare: c, next: next, progress: p, found: found, resized: command.resized}
		v.reviseAll(verdict)
		rec.hasUntraced = found.reusesUntraced && (e.contents.IsPortable || !h.HasContents)
		rec.undecided = slices.DeleteFunc(edited, func(path string) bool { return e.opts.Accept || !rec.traces.shared.IsRead(path) })
		found.report(p.states, c, verdict)
		p.isUnchanged = h.Exists() && p.finished == h.Finished && !e.opts.Accept && !slices.Contains(p.states, Pending) &&
			len(command.change.keys) == 0
		h.Close()                                                               // Windows cannot replace an open file
		if err = cmp.Or(e.opts.Context.Err(), e.contents.Flush()); err == nil { // an interrupted read makes a file look changed
			err = next.commit()
		}
		e.contents.Begin(r.started)
	}
	if err != nil {
		rec.stdout.Close()
		return nil, nil, fmt.Errorf("write the state of the run: %w", err)
	}
	if e.opts.Mode != All && !e.opts.DryRun {
		rec.readLarge(p.states)
	}
	p.reasons = found.reasons
	return p, rec, nil
}

// nextHeader returns the header of the new journal, without its Generation.
func nextHeader(h *journal.History, p *Progress, change commandChange) journal.Header {
	runs := slices.Clone(h.Runs)
	if len(runs) >= maxRuns {
		runs[1].Start, runs[1].OnCopies = runs[0].Start, false
		runs = runs[1:]
	}
	plan := p.run.plan
	return journal.Header{
		Files:      plan.Files,
		Runs:       append(runs, journal.Period{Start: p.run.started, OnCopies: plan.OnCopies}),
		Changed:    cmp.Or(change.all, change.untraced, h.Changed),
		PieceBytes: plan.PieceBytes,
		Since:      p.since,
		Traced:     plan.Traced,
		IsMoved:    h.IsMoved,

		KnowsOriginals: true,
		HasContents:    true,
	}
}
