package journal

import (
	"maps"
	"os"
	"slices"
	"time"
)

const (
	// maxOthers bounds the files that are checked for changes although the command does not name them. The nearest come first.
	maxOthers = 20_000
	// pipelineStart is how long before this process the other commands of its pipeline may have emptied their output files.
	pipelineStart = 5 * time.Second
	// othersFormat is the note about changed files that are not compared.
	othersFormat = "%s changed since the finished items ran; if tasks read them, add -with PATH or run without -resume"
)

// findChangedOthers notes which of the files that are neither items nor code have changed since the oldest success, and not during a run.
// No search finds all that a program reads, so only the user can tell whether they matter.
func (j *Journal) findChangedOthers() {
	s, h := j.named.search, &j.earlier
	stdin, _ := os.Stdin.Stat() // it may be the list; SameFile accepts nil
	s.changed = map[string]bool{}
	for _, path := range s.others {
		info, err := os.Stat(path)
		if _, isCode := s.roles[path]; isCode || err != nil {
			continue
		}
		_, changed := inodeState(info)
		if changed > h.Since && !slices.ContainsFunc(h.Runs, func(p period) bool { return p.has(changed) }) && isInput(path) &&
			!os.SameFile(info, stdin) && (info.Size() > 0 || time.Since(time.Unix(0, changed)) > pipelineStart) {
			s.changed[path] = true
		}
	}
	s.others = nil
	s.markCompared(j.opts.Code.Rows)
}

// markCompared notes that changes to files are noticed in another way.
func (s *codeSearch) markCompared(paths ...string) {
	for i := 0; i < len(paths) && len(s.changed) > 0; i++ {
		delete(s.changed, s.clean(paths[i]))
	}
}

// changedOthers returns the changed files that belong to no item, if any item is skipped.
func (r *revision) changedOthers() (found examples) {
	s := r.named.search
	if r.finished == 0 {
		return found
	}
	for i := 0; i < r.plan.Items && len(s.changed) > 0; i++ {
		if s.markCompared(r.plan.Paths(i)...); r.states[i] == Pending { // the revision has compared those of the others
			for _, glob := range r.namedGlobs(i) {
				r.named.find(glob)
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(s.changed)) {
		found.add(path)
	}
	return found
}
