package journal

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
)

// trace returns the decoded trace of a success, or nil. One that is invalid has a difference.
func (s *success) trace() *deps.Trace {
	if len(s.Trace) == 0 {
		return nil
	}
	t, err := deps.Decode(s.Trace)
	if err != nil {
		return &deps.Trace{Shared: []deps.SetID{0}}
	}
	return t
}

// needsFallback reports whether a success is compared as a result without a trace. t is its trace.
func (s *success) needsFallback(t *deps.Trace) bool { return t == nil || t.Gap != "" || s.Continued }

// visitSuccesses is like visit, and numbers the successes.
func (h *history) visitSuccesses(visit func(number int, s *success)) {
	number := -1
	h.visit(nil, func(s *success) {
		number++
		visit(number, s)
	})
}

// indexWriters finds what the tasks of earlier runs are known to have written.
func (j *Journal) indexWriters() {
	j.writers, j.origins = &deps.Writers{}, &origins{history: &j.earlier, command: strings.Join(j.opts.Command.Args, " ")}
	j.earlier.visitSuccesses(func(number int, s *success) {
		committed := make([]string, len(s.Outputs))
		for i, name := range s.Outputs {
			committed[i] = j.paths.Resolve(j.paths.outputPath(name))
		}
		t := s.trace()
		if !s.Void && !s.Unlisted {
			j.writers.Add(number, t, committed)
			return
		}
		for _, name := range committed {
			j.writers.AddFormer(name)
		}
		if t == nil {
			return
		}
		// Another task that replaces a file takes its place. One that updates it shares it.
		t.Accesses = slices.DeleteFunc(t.Accesses, func(a deps.Access) bool {
			isFormer := s.Void || a.Use&(deps.Opened|deps.Appended|deps.Shared|deps.Temporary) == 0
			if isFormer && a.IsWritten() && (!s.Void || isAsLeft(a) || j.earlier.isOnlyListed(a.Path)) {
				j.writers.AddFormer(a.Path)
			}
			return isFormer
		})
		j.writers.Add(number, t, nil)
	})
}

// isAsLeft reports whether an output still exists, and nobody has changed it.
func isAsLeft(a deps.Access) bool {
	now := deps.Disk{}.Stamp(a.Path, a.Stamp)
	return now.Kind != deps.Absent && (now.Equal(a.Stamp) || a.Use&(deps.Appended|deps.Shared) != 0)
}

// isOnlyListed reports whether a path is gone, but a listing may have its name. It must then remain known as an output.
func (h *history) isOnlyListed(path string) bool {
	if h.listed == nil {
		h.listed = map[uint64]bool{}
		for _, set := range h.sets {
			for _, a := range set {
				h.listed[xxh3.HashString(a.Path)] = true
			}
		}
	}
	return h.listed[xxh3.HashString(filepath.Base(path))] && isGone(path)
}

// checkTraces compares the traces of the earlier run with the present files.
func (r *revision) checkTraces() {
	if r.opts.Mode == All || !r.earlier.hasTraces {
		return
	}
	var items map[uint64]bool
	isItem := func(name string) bool {
		if items == nil {
			items = r.resolvedItems()
		}
		return items[xxh3.HashString(name)]
	}
	tasks := func(yield func(deps.Task) bool) {
		more := true
		r.earlier.visitSuccesses(func(number int, s *success) {
			more = more && (s.Void || yield(r.describeTask(number, s)))
		})
	}
	disk := r.disk()
	disk.Uncached = disk.Uncached && deps.IsOnNetwork(r.paths.scope.Dir)
	r.verdict = deps.Check(deps.Run{Tasks: tasks, Sets: r.earlier.sets, Writers: r.writers, Scope: r.paths.scope, IsItem: isItem,
		IsOutput: r.origins.isUntracedOutput}, disk)
}

// resolvedItems returns hashes of the paths of the present and the earlier items.
func (r *revision) resolvedItems() map[uint64]bool {
	items := map[uint64]bool{}
	add := func(name string) {
		for _, path := range r.itemPaths(name) {
			items[xxh3.HashString(path)] = true
		}
	}
	for i := range r.plan.Items {
		add(r.plan.Name(i))
	}
	r.earlier.visit(add, func(s *success) {
		for _, m := range s.Members {
			add(m.Name)
		}
	})
	return items
}

// itemPaths returns the paths that an item or its values may be, in the form of traces.
func (j *Journal) itemPaths(name string) (paths []string) {
	for value := range strings.SplitSeq(name, "\x00") {
		if value != "" && (j.plan.Files || filepath.Base(value) == value || !isGone(filepath.Dir(value))) {
			paths = append(paths, j.paths.Resolve(value))
		}
	}
	return paths
}

func (r *revision) describeTask(number int, s *success) deps.Task {
	listed := slices.ContainsFunc(s.Members, func(m member) bool { return r.find(m.Name, m.Repeat) >= 0 })
	task := deps.Task{Number: number, Pinned: !listed || s.consumedItems() || s.editedInPlace()}
	task.Repeats = func() bool {
		if !listed {
			return !r.plan.Files && !r.plan.Sweep && !s.Unlisted // its row has been edited
		}
		return r.wouldRepeat(s)
	}
	if !listed {
		return task
	}
	task.Trace = s.trace()
	if task.Trace != nil && len(task.Trace.Listings) > 0 {
		for _, m := range s.Members {
			task.Items = append(task.Items, r.itemPaths(m.Name)...)
		}
	}
	return task
}

// carry writes a success that still counts, with the sets of its trace t, which may be nil.
func (r *revision) carry(s *success, t *deps.Trace) {
	if t != nil {
		for _, id := range t.SetIDs() {
			if files, known := r.earlier.sets[id]; known && r.markStored(id) {
				r.put(&storedSet{id, files})
			}
		}
		if r.writers.MarkShared(t) {
			s.Trace = t.Encode()
		}
		if !s.Unlisted {
			r.traces.truncations.Add(t, time.Unix(0, s.Run), 0)
			r.traces.truncations.Forget() // its own run has reported them
		}
	}
	r.put(s)
}

// remainingOutputs returns a trace with only the files that a void success has written and that are still as it left them, or only in a
// listing. It returns nil if there are none.
func (r *revision) remainingOutputs(s *success) []byte {
	t := s.trace()
	if t == nil && len(s.Outputs) == 0 || r.opts.Mode == All { // a run of everything takes them for items
		return nil
	}
	var files []deps.Access
	if t != nil {
		files = t.Accesses
	}
	for _, name := range s.Outputs {
		if path := r.paths.outputPath(name); s.Void && r.earlier.isOnlyListed(path) {
			files = append(files, deps.Access{Path: r.paths.Resolve(path), Use: deps.Written, Stamp: deps.Stamp{Kind: deps.Unknown}})
		}
	}
	files = slices.DeleteFunc(files, func(a deps.Access) bool {
		return !a.IsWritten() || a.Stamp.Kind == deps.Absent || s.Void && (r.writers.IsClaimed(a.Path) || !r.writers.Has(a.Path))
	})
	if len(files) == 0 {
		return nil
	}
	deps.SortAccesses(files)
	return (&deps.Trace{Accesses: files}).Encode()
}
