package journal

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"
	"mvdan.cc/sh/v3/pattern"
)

const (
	// rewrittenPrefix precedes a file that a run wrote while it skipped a command that names it. The next run repeats that command.
	rewrittenPrefix = "\x00rewritten"
	// rewrittenFormat is the warning about such files.
	rewrittenFormat = "this run rewrote %s that later, finished commands name; use -resume once more to repeat those"
)

// recordRewritten handles the files that this run has written, and that a later, finished command names. If no pending command names
// one, as with gzip -k, the next run repeats the finished one. Otherwise that is in doubt: it may have added to the file.
func (j *Journal) recordRewritten() {
	first := slices.Index(j.states, Pending)
	if !j.plan.Commands || j.file == nil || first < 0 || !slices.Contains(j.states[first:], Done) {
		return
	}
	var files, shared examples
	firstPending, seen := map[string]int{}, map[string]bool{}
	for item := j.plan.Items - 1; item >= first; item-- {
		for _, path := range j.commandFiles(item, Pending) {
			firstPending[path] = item
		}
	}
	for item := first; item < j.plan.Items; item++ {
		for _, path := range j.commandFiles(item, Done) {
			writer, isNamed := firstPending[path]
			if seen[path] || isNamed && (writer > item || j.targets(item)[path]) {
				continue
			}
			if seen[path] = true; statFiles([]string{path}, false).changed <= j.started || !isInput(path) {
				continue
			}
			if isNamed {
				shared.add(path)
				j.doubtEarlier(sharedByCommands, path)
			} else {
				files.add(path)
				j.append(&codeFile{Path: rewrittenPrefix + path, Role: roleShared, Generated: true})
			}
		}
	}
	for _, warning := range shared.appendTo(files.appendTo(nil, rewrittenFormat, "file"), doubtMessages[sharedByCommands].format, "file") {
		j.opts.Warn(warning)
	}
}

// commandFiles returns the paths that a command names, if it is in a state.
func (j *Journal) commandFiles(item int, state State) (paths []string) {
	if j.states[item] == state {
		for _, glob := range j.namedGlobs(item) {
			paths = append(paths, j.named.search.clean(unescape(glob)))
		}
	}
	return paths
}

// doubtEditedList notes the files of earlier runs that finished commands share with one that has left the list or its place in it.
func (r *revision) doubtEditedList() {
	if !r.plan.Commands || r.finished == 0 {
		return
	}
	words, repeats, last := map[string]bool{}, map[uint64]int64{}, -1
	r.earlier.visit(func(name string) {
		hash := xxh3.HashString(name)
		item := r.find(name, repeats[hash])
		if repeats[hash]++; item > last {
			last = item
			return
		}
		for _, pattern := range wordPatterns {
			for _, word := range pattern.FindAllString(name, -1) {
				words[r.named.search.clean(r.named.search.expand(word))] = true
			}
		}
	}, nil)
	for item := 0; item < r.plan.Items && len(words) > 0; item++ {
		for _, path := range r.commandFiles(item, Done) {
			if !words[path] {
				continue
			}
			delete(words, path)
			if info, err := os.Stat(path); err == nil && isInputFile(info) && r.WrittenEarlier(info) {
				r.doubtEarlier(sharedByCommands, path)
			}
		}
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
