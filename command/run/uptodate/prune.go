package uptodate

import (
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/journal"
)

// pruner removes the outputs that a run from nothing would not write. With DryRun it names them instead.
type pruner struct {
	run   *run
	names []string // of the outputs to remove
}

// add selects an output if -prune asks for that and it is as its task left it, in one of some runs. It reports whether it did.
func (p *pruner) add(name string, version uint64, runs []journal.Period) bool {
	opts, out := p.run.opts, p.run.out
	switch {
	case !opts.Prune || version == 0 || out.version(name) != version || !out.isFromRuns(name, runs):
		return false
	case opts.DryRun:
		opts.Notify("-prune would remove " + out.label(name))
	default:
		p.names = append(p.names, name)
	}
	return true
}

// remove removes the selected outputs, and returns those that stay.
func (p *pruner) remove() (kept []string) {
	kept, err := p.run.out.remove(p.names)
	if err != nil {
		p.run.opts.Warn("-prune: " + output.WithHint(err))
	}
	if removed := len(p.names) - len(kept); removed > 0 && !p.run.opts.Quiet {
		p.run.opts.Notify("-prune removed " + output.Count(removed, "file"))
	}
	return kept
}

// pruneRelated removes what related commands have made of items that the user has deleted since. own is the journal of this command.
func (o *outputSet) pruneRelated(own *journal.History, p *pruner) {
	if !o.run.opts.Prune || o.run.plan.hasRows() || o.run.opts.Related == nil || o.run.opts.Bucket != nil {
		return
	}
	consumed := map[uint64]bool{} // hashes of the items that tasks have moved or deleted
	noteConsumed := func(_ int, s *journal.Success) {
		for _, m := range s.Members {
			if m.IsConsumed() {
				consumed[xxh3.HashString(m.Name)] = true
			}
		}
	}
	visitRelated := func(visit func(*journal.History)) {
		for dir := range o.run.opts.Related {
			var h journal.History
			_ = h.Load(dir) // that command reports what is corrupt
			if h.Files == o.run.plan.Files {
				visit(&h)
			}
			h.Close()
		}
	}
	own.VisitAll(nil, noteConsumed)
	visitRelated(func(h *journal.History) { h.VisitAll(nil, noteConsumed) })

	existenceCheck := sync.OnceValue(o.run.plan.newExistenceCheck) // most commands have no related one
	stays := func(m *journal.Member) bool { return consumed[xxh3.HashString(m.Name)] || existenceCheck()(m.Name) }
	visitRelated(func(h *journal.History) {
		h.VisitAll(nil, func(_ int, s *journal.Success) {
			if len(s.Outputs) > 0 && !s.AnyMember(stays) {
				o.pruneOutputs(s, h.Runs, p)
			}
		})
	})
}

// previewPrune names what -prune would remove, as far as that is known before any task has run.
func (o *outputSet) previewPrune() {
	if !o.run.opts.Prune {
		return
	}
	var h journal.History
	_ = h.Load(o.run.dir) // Open has reported what is corrupt
	defer h.Close()
	p := &pruner{run: o.run}
	for _, s := range o.unlisted {
		if !s.AnyMember(func(m *journal.Member) bool { return o.run.plan.isOmitted(m.Name) }) {
			o.pruneOutputs(s, h.Runs, p)
		}
	}
	o.pruneRelated(&h, p)
}

func (o *outputSet) pruneOutputs(s *journal.Success, runs []journal.Period, p *pruner) {
	for i, version := range outputVersions(o.run.out, s) {
		if name := s.Outputs[i]; o.isLeftover(name) && !o.isStillNeeded(s, name) && p.add(name, version, runs) {
			o.add(name) // so that it is handled once
		}
	}
}
