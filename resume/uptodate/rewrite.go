package uptodate

import (
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// namesPerEntry keeps entries small.
	namesPerEntry = 1024
	// maxUnlisted bounds the successes that are kept for items that the list no longer has, to about 100 MB.
	maxUnlisted = 1 << 20
)

// rewrite writes a new journal with what is still needed of the earlier one. The recorder then appends to it.
type rewrite struct {
	run       *run
	earlier   *Earlier
	list      *itemList
	products  map[string][]untraced.Product
	recorder  *Recorder
	outputs   *outputSet
	variables *variables

	draft journal.Draft

	pieces   map[string]bool   // the labels of those in the list, once they are needed
	unlisted int               // successes of items that the list lacks
	voided   map[uint64]uint64 // the versions of the outputs of void successes, by the hashes of their names
}

// beginRewrite writes the entries that precede the successes.
func beginRewrite(c *comparer, rec *Recorder, head journal.Header, states []State, parts []*journal.Part) (_ *rewrite, err error) {
	r, mode := c.run, c.run.opts.Mode
	w := &rewrite{run: r, earlier: c.earlier, list: c.list, products: c.fallback.Products, recorder: rec, outputs: rec.outputs,
		variables: c.variables, voided: map[uint64]uint64{}}
	w.outputs.counting = map[uint64]bool{}
	discardsStdout := mode == All || (mode == Resume && c.change.all != "" && !r.opts.holdsSuccesses())
	if head.Generation, err = rec.stdout.Open(r.dir, &c.earlier.history, discardsStdout, r.opts.DryRun); err != nil {
		return nil, err
	}
	if !r.opts.DryRun {
		if err := w.draft.Create(r.dir, &head); err != nil {
			return nil, err
		}
	}
	w.put(&head)
	var chunk journal.Names
	for item, state := range states {
		if state != Skipped {
			chunk = append(chunk, r.plan.Name(item))
		}
		if len(chunk) == namesPerEntry || item == len(states)-1 {
			w.put(&chunk)
			chunk = chunk[:0]
		}
	}
	for _, p := range parts {
		w.put(p)
	}
	w.put(&journal.Part{})
	w.put(c.variables.present)
	return w, nil
}

func (w *rewrite) put(e journal.Entry) { w.draft.Put(e) }

// commit renames the new journal into place, and hands it to the recorder.
func (w *rewrite) commit() error {
	hasUnlistedRows := w.unlisted > 0 && w.run.keepsUnlistedRows()
	if len(w.voided) == 0 && !hasUnlistedRows && !w.run.opts.Prune { // there can be no leftovers
		w.outputs.counting = nil
	}
	if w.run.opts.DryRun {
		return nil
	}
	if err := w.draft.Commit(w.recorder.log); err != nil {
		return err
	}
	w.recorder.stdout.RemoveOthers(w.run.dir)
	return nil
}

// carry writes a success that still counts or is held, with its products and the sets of its trace t, which may be nil.
func (w *rewrite) carry(s *journal.TaskRecord, t *deps.Trace) {
	keepsGoneProducts := w.run.opts.Mode == OnlyFailed || s.Unlisted
	for _, m := range s.Members {
		for _, p := range w.products[m.Name] {
			if keepsGoneProducts || !runpath.IsGone(p.Path) {
				w.put(p.Entry(m.Name))
			}
		}
	}
	if t != nil {
		w.carryTrace(s, t)
	}
	if entry := w.variables.takeEntry(s.Variables); entry != nil {
		w.put(entry)
	}
	w.put(s)
}

func (w *rewrite) carryTrace(s *journal.TaskRecord, t *deps.Trace) {
	traces := w.recorder.traces
	ids := t.SetIDs()
	if s.KeepsFormerParts() {
		ids = append(ids, s.FormerParts)
	}
	for _, id := range ids {
		files, known := w.earlier.history.Sets[id]
		if known && traces.markStored(id) {
			w.put(&journal.StoredSet{ID: id, Files: files})
			traces.shared.Add(files)
		}
	}
	if !s.Held {
		traces.shared.Add(t.Accesses)
	}
	if !s.Unlisted && !s.Held {
		traces.truncations.Add(t, time.Unix(0, s.Run), 0)
		traces.truncations.Forget() // its own run has reported them
	}
}

// keepName keeps the name of an earlier item that the list lacks, because a task that did not succeed may have written files too.
func (w *rewrite) keepName(name string) {
	if w.run.opts.Mode != All {
		w.void(&journal.TaskRecord{Members: []journal.Member{{Name: name}}})
	}
}

// keepUnlisted handles a success whose items this run does not have. They may come back, as when the shell expands another glob. By then
// another task may have replaced their outputs.
func (w *rewrite) keepUnlisted(s *journal.TaskRecord, t *deps.Trace) {
	stdout, all := w.recorder.stdout, w.run.opts.Mode == All
	mustNotRepeat := s.AnyMember(func(m *journal.Member) bool { return m.IsEdited() || m.Emptied || m.Pinned })
	omitted := w.run.keepsUnlistedRows() || !all && !s.AnyMember(func(m *journal.Member) bool { return !w.run.plan.leavesOut(m) })
	leavesSpace := stdout.Limit-s.Stdout.Size > journal.MaxStdoutBytes/2 // for the stdout of listed items
	fits := s.Stdout.Size == 0 || (omitted && leavesSpace)
	switch {
	case len(s.Outputs) > 0 && s.AnyMember(w.isCutAnew):
		s.Redone = true
		w.void(s)
	case all && !mustNotRepeat && len(s.Outputs) == 0:
	case len(s.Outputs) > 0 && !omitted && !s.IsPinned(), !fits && !mustNotRepeat:
		w.void(s)
	case w.unlisted < maxUnlisted:
		w.unlisted++
		s.Stdout, s.Unlisted = stdout.Adopt(s.Stdout), true
		w.recorder.recorded.add(s)
		if mustNotRepeat { // a copy needs the digests of its files, even if they are away for now
			w.recorder.keepsMissing = true
			for _, m := range s.Members {
				statMember(&m, w.run.plan.Files)
			}
		}
		w.carry(s, t)
	}
}

// pieceNumber matches what may be the number in the name of a piece. The name of its file may have such digits too.
var pieceNumber = lazy.Regexp(`\.\d{6}`)

// isCutAnew reports whether a piece that the list lacks is of a file that has other pieces there. In a plain run, a piece that has merely
// changed is repeated like any item.
func (w *rewrite) isCutAnew(m *journal.Member) bool {
	plan := w.run.plan
	if !plan.hasPieces() {
		return false
	}
	if w.pieces == nil {
		w.pieces = map[string]bool{}
		for item := range plan.Items {
			w.pieces[plan.label(plan.Name(item))] = true
		}
	}
	label := plan.label(m.Name)
	if w.pieces[label] {
		return w.run.opts.Mode != All
	}
	return slices.ContainsFunc(pieceNumber.FindAllStringIndex(label, -1), func(at []int) bool {
		return w.pieces[label[:at[0]]+".000000"+label[at[1]:]]
	})
}

// keepVoid keeps what is still needed of a success that was void before. It ignores others.
func (w *rewrite) keepVoid(s *journal.TaskRecord) {
	if !s.Void {
		return
	}
	w.run.migrateOnlyCopies(&w.earlier.history, s)
	if w.run.opts.Mode == All {
		s.Members = w.neededMembers(s)
	}
	w.void(s)
}

// voidOutputs keeps nothing of a success but its outputs, as when a run of everything repeats its items.
func (w *rewrite) voidOutputs(s *journal.TaskRecord) {
	w.void(&journal.TaskRecord{Outputs: s.Outputs, Written: s.Written, Versions: s.Versions, Digests: s.Digests,
		OnlyCopies: s.HasOnlyCopies(), Members: w.neededMembers(s)})
}

// neededMembers returns the members that a run of everything must know. Whatever the tasks of the others wrote is an item now.
func (w *rewrite) neededMembers(s *journal.TaskRecord) (needed []journal.Member) {
	for _, m := range s.Members {
		if w.list.has(&m) || (len(s.Outputs) > 0 && w.mayExist(&m)) {
			needed = append(needed, m)
		}
	}
	return needed
}

// mayExist reports whether an item that the list lacks may still need its outputs. A listing may have missed an object.
func (w *rewrite) mayExist(m *journal.Member) bool {
	return w.run.plan.Objects || w.run.plan.leavesOut(m)
}

// void keeps the names of a success's outputs with the items that they belong to, and those of its unlisted items, which explain the files
// that their tasks wrote. Only copies are forgotten unless they are Redone, so that -prune never finds them.
func (w *rewrite) void(s *journal.TaskRecord) {
	v := journal.TaskRecord{Void: true, Due: s.Due, Redone: s.Redone, Trace: w.remainingOutputs(s)}
	w.recorder.recorded.add(s)
	if v.OnlyCopies = s.Redone && s.HasOnlyCopies(); s.Redone || !s.HasOnlyCopies() {
		versions := outputVersions(w.run.out, s)
		for i, name := range s.Outputs {
			hash := xxh3.HashString(name)
			known, isKnown := w.voided[hash]
			isRedundant := isKnown && (known == versions[i] || w.run.out.version(name) != versions[i])
			if isRedundant || (s.Void && !w.outputs.isLeftover(name)) {
				continue
			}
			w.voided[hash] = versions[i]
			v.Outputs, v.Versions = append(v.Outputs, name), append(v.Versions, versions[i])
			v.Digests = append(v.Digests, s.Digest(i))
		}
	}
	hasUnlisted := false
	for _, m := range s.Members {
		listed := w.list.has(&m)
		ownsOutputs := len(v.Outputs) > 0 && (listed || w.mayExist(&m))
		explainsFiles := !listed && w.run.plan.Files
		if ownsOutputs || explainsFiles {
			v.Members = append(v.Members, journal.Member{Name: m.Name, Repeat: m.Repeat})
			hasUnlisted = hasUnlisted || !listed
		}
	}
	if hasUnlisted {
		w.unlisted++
		if w.unlisted > maxUnlisted {
			return
		}
	}
	if len(v.Members)+len(v.Outputs)+len(v.Trace) > 0 {
		w.put(&v)
	}
	switch opts := w.run.opts; {
	case !opts.DryRun || !opts.Prune || len(v.Outputs) == 0:
	case v.AnyMember(w.list.has):
		w.outputs.hasRepeats = true
	default:
		w.outputs.unlisted = append(w.outputs.unlisted, &v)
	}
}

// remainingOutputs returns a trace with only the files that a void success has written and that are still as it left them, or only in a
// listing. It returns nil if there are none.
func (w *rewrite) remainingOutputs(s *journal.TaskRecord) []byte {
	if w.run.opts.Mode == All { // a run of everything takes them for items
		return nil
	}
	e := w.earlier
	var files []deps.Access
	if t := s.DecodeTrace(); t != nil {
		files = t.Accesses
	}
	for _, name := range e.localOutputs(s) {
		path := e.paths.OutputPath(name)
		if s.Void && e.history.IsOnlyListed(path) {
			files = append(files, deps.Written(e.paths.Resolve(path), deps.Stamp{Kind: deps.Unknown}))
		}
	}
	files = slices.DeleteFunc(files, func(a deps.Access) bool {
		if !a.IsWritten() || a.Stamp.Kind == deps.Absent {
			return true
		}
		return s.Void && (e.writers.IsClaimed(a.Path) || !e.writers.Has(a.Path))
	})
	if len(files) == 0 {
		return nil
	}
	deps.SortAccesses(files)
	return (&deps.Trace{Accesses: files}).Encode()
}
