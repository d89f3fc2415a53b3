package uptodate

import (
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// relatedPruning selects what other commands have made of items that the user has deleted since.
type relatedPruning struct {
	*outputSet
	pruner   *pruner
	consumed map[uint64]bool // hashes of the items that tasks of any command have moved or deleted
}

// pruneRelated does that for the commands on the same items, and with -portable for their records. own is the journal of this command.
func (o *outputSet) pruneRelated(own *journal.History, p *pruner) {
	opts := o.run.opts
	if !opts.Prune || o.run.plan.hasRows() || opts.Related == nil || opts.Bucket != nil {
		return
	}
	r := &relatedPruning{outputSet: o, pruner: p, consumed: map[uint64]bool{}}
	var records iter.Seq[string]
	if opts.Fetch != nil && o.run.plan.Files {
		records = opts.Records
	}
	r.noteConsumed("", own)
	visitJournals(opts.Related, r.noteConsumed)
	visitJournals(records, r.noteConsumed)
	visitJournals(opts.Related, r.pruneJournal)
	visitJournals(records, r.keepOutputsInUse)
	visitJournals(records, r.pruneRecord)
}

// visitJournals calls visit with the journal in each directory. dirs may be nil.
func visitJournals(dirs iter.Seq[string], visit func(dir string, h *journal.History)) {
	if dirs == nil {
		return
	}
	for dir := range dirs {
		var h journal.History
		_ = h.Load(dir) // its own command reports what is corrupt
		visit(dir, &h)
		h.Close()
	}
}

func (r *relatedPruning) noteConsumed(_ string, h *journal.History) {
	h.VisitAll(nil, func(_ int, s *journal.TaskRecord) {
		for _, m := range s.Members {
			if m.IsConsumed() {
				r.consumed[xxh3.HashString(path.Clean(m.Name))] = true
			}
		}
	})
}

func (r *relatedPruning) needsOutputs(m *journal.Member) bool {
	return r.consumed[xxh3.HashString(path.Clean(m.Name))] || r.pruner.mayExist(m.Name)
}

func (r *relatedPruning) pruneJournal(_ string, h *journal.History) {
	if h.Files != r.run.plan.Files {
		return
	}
	h.VisitAll(nil, func(_ int, s *journal.TaskRecord) {
		r.run.migrateOnlyCopies(h, s)
		if len(s.Outputs) > 0 && !s.OnlyCopies && !s.AnyMember(r.needsOutputs) && s.Check() == nil {
			r.pruneOutputs(s, h.Runs, r.pruner)
		}
	})
}

// keepOutputsInUse protects the outputs in a record, except those of deleted items that this command would have listed. Those of 0.6.0
// do not show their globs, and two records may have one output.
func (r *relatedPruning) keepOutputsInUse(dir string, h *journal.History) {
	isForeign := func(m *journal.Member) bool {
		return !slices.ContainsFunc(r.run.opts.Globs, func(glob string) bool {
			return doublestar.MatchUnvalidated(path.Clean(glob), path.Clean(m.Name))
		})
	}
	isComparable := h.Files && h.Place.RealOut == r.run.place.RealOut && !r.run.opts.HasOtherGlobs(dir)
	h.VisitAll(nil, func(_ int, s *journal.TaskRecord) {
		if !isComparable || len(s.Members) == 0 || s.OnlyCopies || s.AnyMember(isForeign) || s.AnyMember(r.needsOutputs) {
			r.add(s.Outputs...)
		}
	})
}

// pruneRecord is pruneJournal, with the files as the record's own command would see them. It only moves them aside: a command
// that this machine does not know may have consumed their items.
func (r *relatedPruning) pruneRecord(dir string, h *journal.History) {
	data, readErr := os.ReadFile(filepath.Join(dir, contentsFile))
	contents, err := deps.ImportContents(data, nil)
	if readErr != nil || err != nil { // its own command reports that
		return
	}
	contents.IsPortable = true
	defer stamp.UseContents(stamp.Contents())
	stamp.UseContents(contents)
	r.pruner.doubtsAll = true
	r.pruneJournal(dir, h)
}
