package journal

import (
	"path/filepath"

	"mvdan.cc/sh/v3/pattern"
)

// findDependents finds the finished commands of a list that name a file which an earlier command will write again. A command writes the
// targets of its redirections, and the files that it is the first to name and that changed during a run.
func (r *revision) findDependents() {
	if !r.plan.Commands || r.opts.Mode != Resume || r.startsOver {
		return
	}
	clean := func(glob string) string { return r.named.search.clean(unescape(glob)) }
	done, generated := make([]bool, r.plan.Items), map[string]bool{}
	probe, count := *r, 0 // its notes are discarded
	r.earlier.visit(nil, func(s *success) {
		for _, m := range s.Members {
			item := r.find(m.Name, m.Repeat)
			if item < 0 || s.Void {
				continue
			}
			globs := r.namedGlobs(item)
			for _, f := range m.Named {
				if f.Written && f.Index < int64(len(globs)) && isInput(unescape(globs[f.Index])) {
					generated[clean(globs[f.Index])] = true
				}
			}
			if done[item] = !s.Outdated && probe.isUnchanged(s, &m, item); done[item] {
				count++
			}
		}
	})
	r.dependents = map[int]string{}
	pending := map[string]bool{} // the files that will be written; true if they are only appended to
	for item := 0; item < r.plan.Items && count < r.plan.Items; item++ {
		globs, targets := r.namedGlobs(item), r.targets(item)
		for _, glob := range globs {
			path := clean(glob)
			appended, found := pending[path]
			if !found && pattern.HasMeta(glob, 0) {
				found = matchesAny(path, pending)
			}
			if found && done[item] && (!appended || !targets[path]) {
				done[item], r.dependents[item] = false, path
			}
		}
		for _, glob := range globs {
			path := clean(glob)
			appends, isTarget := targets[path]
			if appended, known := pending[path]; !done[item] && (isTarget || generated[path]) {
				pending[path] = appends && (appended || !known)
			}
			delete(generated, path)
		}
	}
}

func matchesAny(glob string, paths map[string]bool) bool {
	for path := range paths {
		if ok, _ := filepath.Match(glob, path); ok { // an invalid glob matches nothing
			return true
		}
	}
	return false
}
