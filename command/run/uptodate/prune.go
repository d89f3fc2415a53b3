package uptodate

import (
	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/runpath"
)

// pruner removes the outputs that a run from nothing would not write. With DryRun it names them instead.
type pruner struct {
	run     *run
	removed int
}

// remove removes an output if -prune asks for that and the file has the version that its task left. It reports whether it did.
func (p *pruner) remove(name string, version uint64) bool {
	opts, out := p.run.opts, p.run.out
	switch {
	case !opts.Prune || version == 0 || out.outputVersion(name) != version:
		return false
	case opts.DryRun:
		opts.Notify("-prune would remove " + out.OutputPath(name))
	case out.removeOutput(name):
		p.removed++
	default:
		return false
	}
	return true
}

func (p *pruner) report() {
	if p.removed > 0 && !p.run.opts.Quiet {
		p.run.opts.Notify("-prune removed " + output.Count(p.removed, "file"))
	}
}

// pruneRelated removes what related commands have made of items that the user has deleted since. own is the journal of this command.
func (o *outputSet) pruneRelated(own *journal.History, p *pruner) {
	if !o.run.opts.Prune || !o.run.plan.Files || o.run.opts.Related == nil {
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
	visitRelated := func(visit func(int, *journal.Success)) {
		for dir := range o.run.opts.Related {
			var h journal.History
			_ = h.Load(dir) // that command reports what is corrupt
			if h.Files {
				h.VisitAll(nil, visit)
			}
			h.Close()
		}
	}
	own.VisitAll(nil, noteConsumed)
	visitRelated(noteConsumed)

	stays := func(m *journal.Member) bool { return consumed[xxh3.HashString(m.Name)] || !runpath.IsGone(m.Name) }
	visitRelated(func(_ int, s *journal.Success) {
		if len(s.Outputs) == 0 || s.AnyMember(stays) {
			return
		}
		for i, version := range o.run.out.outputVersions(s) {
			o.pruneOutput(s, s.Outputs[i], version, p)
		}
	})
}

// previewPrune names what -prune would remove, as far as that is known before any task has run.
func (o *outputSet) previewPrune() {
	if !o.run.opts.Prune {
		return
	}
	p := &pruner{run: o.run}
	for _, s := range o.unlisted {
		if !s.AnyMember(func(m *journal.Member) bool { return o.run.plan.isOmitted(m.Name) }) {
			for i, name := range s.Outputs {
				o.pruneOutput(s, name, s.Versions[i], p)
			}
		}
	}
	var h journal.History
	_ = h.Load(o.run.dir) // Open has reported what is corrupt
	defer h.Close()
	o.pruneRelated(&h, p)
}

func (o *outputSet) pruneOutput(s *journal.Success, name string, version uint64, p *pruner) {
	if o.isLeftover(name) && !o.isStillNeeded(s, name) && p.remove(name, version) {
		o.add(name) // so that it is handled once
	}
}
