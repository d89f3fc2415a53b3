package uptodate

import (
	"os"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/runpath"
	"github.com/sheaf-run/agent/command/run/stamp"
)

// pruner removes the outputs that a run from nothing would not write. With DryRun it names them instead.
type pruner struct {
	run     *run
	removed int
}

// remove removes an output if -prune asks for that and the file is as its task left it, in one of some runs. It reports whether it did.
func (p *pruner) remove(name string, version uint64, runs []journal.Period) bool {
	opts, out := p.run.opts, p.run.out
	switch {
	case !opts.Prune || version == 0 || out.outputVersion(name) != version || !isFromRuns(out.OutputPath(name), runs):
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

// isFromRuns reports whether a file last changed during one of some runs. A size and a modification time are not enough: another command
// may have moved the only copy of an item to that name.
func isFromRuns(path string, runs []journal.Period) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	changed, precision := stamp.ChangeTime(info), int64(0)
	if changed%int64(time.Second) == 0 {
		precision = int64(2 * time.Second) // that of FAT
	}
	return slices.ContainsFunc(runs, func(p journal.Period) bool { return p.Start-precision < changed && changed <= p.End })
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
	visitRelated := func(visit func(*journal.History)) {
		for dir := range o.run.opts.Related {
			var h journal.History
			_ = h.Load(dir) // that command reports what is corrupt
			if h.Files {
				visit(&h)
			}
			h.Close()
		}
	}
	own.VisitAll(nil, noteConsumed)
	visitRelated(func(h *journal.History) { h.VisitAll(nil, noteConsumed) })

	stays := func(m *journal.Member) bool { return consumed[xxh3.HashString(m.Name)] || !runpath.IsGone(m.Name) }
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
	for i, version := range o.run.out.outputVersions(s) {
		if name := s.Outputs[i]; o.isLeftover(name) && !o.isStillNeeded(s, name) && p.remove(name, version, runs) {
			o.add(name) // so that it is handled once
		}
	}
}
