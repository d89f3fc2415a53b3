package uptodate

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// relocation translates a journal from its place to that of this run, so that no comparison has to know about places.
type relocation struct {
	earlier  *Earlier
	from, to journal.Place
	move     *deps.Move
	mentions *mentionCheck
	writers  deps.Writers
	inputs   map[deps.SetID]bool // the sets that have paths, and no names or keys
}

// relocate writes the history and the contents to the draft. isFetched says that they come from a record.
func (e *Earlier) relocate(isFetched bool) error {
	h := &e.history
	r := &relocation{earlier: e, from: e.formerPlace(), to: e.place(), inputs: map[deps.SetID]bool{}}
	r.move = deps.NewMove(r.from.Place, r.to.Place, deps.Disk{Dir: r.to.Dir, Path: os.Getenv("PATH")})
	r.mentions = newMentionCheck(e, r.from, r.to)
	defer r.mentions.close()
	h.VisitAll(nil, r.survey)
	if !r.from.IsSame(r.to) {
		e.contents.AddNames(r.newNames)
	}
	if stamp.UseContents(e.contents); e.contents.IsPortable {
		if err := e.contents.ObserveAll(e.opts.Context, r.mentions.inspector(), e.opts.OnRead); err != nil {
			return err
		}
	}
	head, name := h.Header, filepath.Join(e.draft, contentsFile)
	head.Place, head.IsMoved = r.to, true
	err := h.Translate(e.draft, head, func(entry journal.Entry, put func(journal.Entry)) {
		switch entry := entry.(type) {
		case *journal.Part:
			r.translatePart(entry, put)
		case *journal.StoredSet:
			if r.inputs[entry.ID] {
				entry.Files = r.move.Accesses(r.withoutOutDirs(entry.Files))
			}
			put(entry)
		case *journal.SharedFile:
			if !filepath.IsAbs(entry.Path) || r.from.IsSame(r.to) {
				put(entry)
			}
		case *journal.TaskRecord:
			r.translateSuccess(entry, isFetched)
			put(entry)
		default:
			put(entry)
		}
	})
	if err == nil {
		err = e.contents.WriteFile(name)
	}
	return cmp.Or(err, e.opts.Context.Err())
}

// survey notes what the translation of other entries depends on.
func (r *relocation) survey(number int, s *journal.TaskRecord) {
	t := s.DecodeTrace()
	if t == nil {
		return
	}
	if !s.Void && !s.Held {
		r.writers.Add(number, t, nil)
	}
	r.move.NoteFound(t.Accesses)
	for _, id := range t.Shared {
		if !r.inputs[id] {
			r.inputs[id] = true
			r.move.NoteFound(r.earlier.history.Sets[id])
		}
	}
}

// newNames returns the paths that a file of the contents may have now.
func (r *relocation) newNames(path string) []string {
	names := r.move.Existing(path)
	if r.from.Out == r.to.Out || r.from.Out == "" || r.to.Out == "" {
		return names
	}
	if name, err := filepath.Rel(r.from.Out, path); err == nil && filepath.IsLocal(name) {
		return append(slices.Clip(names), filepath.Join(r.to.Out, name))
	}
	return names
}

// withoutOutDirs drops the directories that a task has passed on its way to {out}, if -o is another.
func (r *relocation) withoutOutDirs(list []deps.Access) []deps.Access {
	if r.from.RealOut == r.to.RealOut {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(a deps.Access) bool {
		return a.Stamp.Kind == deps.Dir && subpath.Within(r.from.RealOut, a.Path)
	})
}

// translatePart puts a file that the command names by an absolute path under each of its new paths. Its stamp covers the path, so
// it differs unless the content is the same.
func (r *relocation) translatePart(old *journal.Part, put func(journal.Entry)) {
	if !old.Role.IsFile() {
		put(old)
		return
	}
	for _, path := range r.move.Existing(old.Key) {
		part, options := *old, partOptions(old.Role, r.earlier.paths)
		if part.Key = path; path != old.Key {
			files := options.Stat(path)
			options.Dir, options.FormerDir = path, old.Key
			if asFormer := options.Stat(path); stampPart(new(part), old, &asFormer) {
				stampPart(&part, &journal.Part{}, &files)
			}
		}
		put(&part)
	}
}

func (r *relocation) translateSuccess(s *journal.TaskRecord, isFetched bool) {
	t := s.DecodeTrace()
	if r.from.Out != r.to.Out && r.to.Out != "" && !s.Void {
		r.restampOutputs(s)
	}
	if isFetched {
		r.protectLinkedOutputs(s)
	}
	if !s.Void && !s.Failed && !r.hasWrittenItems(s, t) && s.Reason == "" && r.earlier.opts.Mode != All {
		s.Reason = cmp.Or(r.mentions.find(s, t, r.move), r.compareShared(t))
	}
	if t != nil && !r.from.IsSame(r.to) {
		t.Accesses = r.withoutOutDirs(t.Accesses)
		r.move.Trace(t)
		s.Trace = t.Encode()
	}
}

// hasWrittenItems reports whether a task has changed its item, or a file that its row names and that it has not written from nothing.
func (r *relocation) hasWrittenItems(s *journal.TaskRecord, t *deps.Trace) bool {
	if s.ModifiedItems() || t == nil {
		return s.ModifiedItems()
	}
	isUpdated := func(a deps.Access) bool { return a.IsWritten() && a.Before.Kind.IsFile() && !a.IsFromNothing() }
	return slices.ContainsFunc(t.Accesses, isUpdated) && s.AnyMember(func(m *journal.Member) bool {
		return slices.ContainsFunc(strings.Split(m.Name, "\x00"), func(value string) bool {
			return value != "" && slices.ContainsFunc(findOwn(t.Accesses, r.earlier.paths.Resolve(value)), isUpdated)
		})
	})
}

// restampOutputs gives unchanged outputs the stamp that they have in the present -o.
func (r *relocation) restampOutputs(s *journal.TaskRecord) {
	out := outputFiles{paths: r.earlier.paths}
	asFormer := out.statWith(stamp.Options{Dir: r.to.Out, FormerDir: r.from.Out}, s.Outputs)
	if asFormer.ReadOutputs(s.Written).Content == s.Written.Content {
		s.Written = stampOutputs(out, s.Outputs, stamp.Stamp{})
	}
}

// protectLinkedOutputs keeps a record from having files pruned that are behind a link which leaves -o.
func (r *relocation) protectLinkedOutputs(s *journal.TaskRecord) {
	if r.earlier.opts.Bucket != nil || !slices.ContainsFunc(s.Outputs, r.earlier.paths.LeavesOut) {
		return
	}
	if s.OnlyCopies = true; s.Void {
		s.Outputs, s.Versions, s.Digests = nil, nil, nil
	}
}

// compareShared finds a shared file that lacks what a task has added to it, as in a second checkout. t may be nil.
func (r *relocation) compareShared(t *deps.Trace) (reason string) {
	contents, scope := r.earlier.contents, r.earlier.paths.Scope
	for i := 0; t != nil && contents.IsPortable && i < len(t.Accesses); i++ {
		a := t.Accesses[i]
		if !a.IsWritten() || !a.Stamp.Kind.IsFile() || r.writers.Role(a, scope) != deps.SharedRole {
			continue
		}
		if path := r.move.Existing(a.Path)[0]; scope.IsWorthWarning(path) && !contents.HasOnlyGrown(path) {
			return fmt.Sprintf("%q lacks what tasks have added to it elsewhere", path)
		}
	}
	return ""
}
