package journal

import (
	"path/filepath"
	"slices"

	"mvdan.cc/sh/v3/pattern"
)

const (
	// rewrittenPrefix precedes a file that a run wrote while it skipped a command that names it. The next run repeats that command.
	rewrittenPrefix = "\x00rewritten"
	// rewrittenFormat is the warning about such files.
	rewrittenFormat = "this run rewrote %s that later, finished commands name; use -resume once more to repeat those"
)

// recordRewritten records the files of skipped commands that an earlier command of the list has probably written without naming them,
// as gzip -k does.
func (j *Journal) recordRewritten() {
	first := slices.Index(j.states, Pending)
	if !j.plan.Commands || j.file == nil || first < 0 || !slices.Contains(j.states[first:], Done) {
		return
	}
	var files examples
	seen := map[string]bool{}
	for _, state := range []State{Pending, Done} { // findDependents has handled the files that the former name
		for item := first; item < j.plan.Items; item++ {
			if j.states[item] != state {
				continue
			}
			for _, glob := range j.namedGlobs(item) {
				path := j.named.search.clean(unescape(glob))
				if state == Done && !seen[path] && statFiles([]string{path}, false).changed > j.started && isInput(path) {
					files.add(path)
					j.append(&codeFile{Path: rewrittenPrefix + path, Role: roleShared, Generated: true})
				}
				seen[path] = true
			}
		}
	}
	for _, warning := range files.appendTo(nil, rewrittenFormat, "file") {
		j.opts.Warn(warning)
	}
}

// findDependents finds the finished commands of a list that name a file which an earlier command will write again. A command writes the
// targets of its redirections, and the files that it is the first to name and that changed during a run.
func (r *revision) findDependents() {
	if !r.plan.Commands || r.opts.Mode != Resume || r.startsOver {
		return
	}
	clean := func(glob string) string { return r.named.search.clean(unescape(glob)) }
	done, generated := make([]bool, r.plan.Items), map[string]bool{}
	dependents := map[int]string{}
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
			for _, glob := range globs {
				if path := clean(glob); r.earlier.code[rewrittenPrefix+path] != nil {
					dependents[item] = path
				}
			}
			if done[item] = !s.Outdated && dependents[item] == "" && probe.isUnchanged(s, &m, item); done[item] {
				count++
			}
		}
	})
	r.dependents = dependents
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
