package safety

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

var tokenPattern = regexp.MustCompile(`token-\d{4}`)

// Exit codes of `agent run`.
const (
	exitInvalid     = 2
	exitTasksFailed = 3
)

// oracle is what a user who has watched the history knows.
type oracle struct {
	outcomes map[taskID]*outcome
	pending  map[string]bool // items with data that no task has started on
	accepted map[string]bool // labels of commands whose results -accept may have left stale
	resumed  map[string]bool // by the label of each command that has run: whether it ever had -resume
	written  map[string]bool // paths that runs have written
}

type taskID struct{ label, item string }

// outcome is what a successful task has left of an item that it changed.
type outcome struct {
	files  tree
	pinned bool            // it has no source left, and the item has not changed since
	copied map[string]bool // tokens of the files that were saved before the task repeated
}

func newOracle() oracle {
	return oracle{outcomes: map[taskID]*outcome{}, pending: map[string]bool{}, accepted: map[string]bool{}, written: map[string]bool{},
		resumed: map[string]bool{}}
}

func (o *oracle) unpin(item string) {
	for id, outcome := range o.outcomes {
		if id.item == item {
			outcome.pinned = false
		}
	}
}

// judge checks a run. The first violation ends the history.
func (h *history) judge(r *run) {
	h.resumed[r.label] = h.resumed[r.label] || r.has("-resume")
	h.checkTokens(r)
	if h.host != nil {
		h.checkFetchedFiles(r)
	}
	if r.fault == purgeDuring || r.fault == purgeAfter || r.fault == hostCrash {
		clear(h.outcomes) // the laptop may never see what tasks have left
	} else {
		for _, item := range h.items {
			h.checkRepeat(r, item)
			h.recordOutcome(r, item)
		}
	}
	h.checkProgress(r)
	if r.has("-accept") {
		h.accepted[r.label] = true
	} else if r.fault == noFault && (r.has("-rerun") && !h.task.pinsOutputs() || !r.has("-resume")) {
		h.accepted[r.label] = false
	}
	if h.task.effect == ordinary && r.fault == noFault && !h.accepted[r.label] {
		h.checkEqualsLoop(r)
	}
	for path, content := range r.after {
		h.written[path] = h.written[path] || content != r.before[path]
	}
	if h.t.Failed() {
		h.t.Fatalf("files before the run: %q\nfiles after the run: %q", r.before.paths(), r.after.paths())
	}
}

// checkTokens: every token survives every run in the working directory, whatever the flags and the fault.
func (h *history) checkTokens(r *run) {
	for _, path := range r.before.paths() {
		for _, token := range tokenPattern.FindAllString(r.before[path], -1) {
			if r.after.count(token) == 0 {
				h.t.Errorf("last copy: got no file with %s, which was in %s, want it kept", token, path)
			}
		}
	}
}

// checkNothingStaged: a kill may leave tokens in temporary directories, but in the end they are where a user looks for them.
func (h *history) checkNothingStaged(r *run) {
	permanent := r.after.filter(func(path string) bool { return isVisible(path) || isAside(path) })
	for path, content := range r.after {
		for _, token := range tokenPattern.FindAllString(content, -1) {
			if r.code != exitInvalid && permanent.count(token) == 0 {
				h.t.Errorf("staged copy: got %s only in %s, want it in place or set aside", token, path)
			}
		}
	}
}

// checkFetchedFiles: a result on the laptop may be replaced or move aside, but only -prune deletes one.
func (h *history) checkFetchedFiles(r *run) {
	for path, content := range r.before.filter(isResult) {
		if _, exists := r.after[path]; exists || r.after.count(content) > 0 {
			continue
		}
		if mayBePruned := r.has("-prune") && isOut(path) && h.loopResults(r.label)[path] == ""; !mayBePruned {
			h.t.Errorf("fetched file: got no %s on the laptop, want it in place or set aside", path)
		}
	}
}

// checkRepeat: -resume starts no pinned task, and saves a file once before a task edits it again.
func (h *history) checkRepeat(r *run, item string) {
	previous := h.outcomes[taskID{r.label, item}]
	if previous == nil || !r.has("-resume") || !r.logged("start", item) {
		return
	}
	if previous.pinned {
		h.t.Errorf("pinned task: got another run on what it left of %s, want none", item)
		return
	}
	oldCopies, copies := r.before.filter(isAside), r.after.filter(isAside)
	for path, content := range previous.files {
		if r.before[path] != content || r.after[path] == content {
			continue
		}
		token := tokenPattern.FindString(content)
		isExact := func(name string) bool { return copies[name] == content }
		if oldCopies.count(token) == 0 && len(copies.filter(isExact)) == 0 {
			h.t.Errorf("second edit: got %q in %s, want a saved copy of %q", r.after[path], path, content)
		}
		if previous.copied[token] && copies.count(token) > oldCopies.count(token) {
			h.t.Errorf("second copy: got %d copies of %s, want %d", copies.count(token), path, oldCopies.count(token))
		}
		previous.copied[token] = true
	}
}

func (h *history) recordOutcome(r *run, item string) {
	id, files := taskID{r.label, item}, r.after.item(item)
	changed := !maps.Equal(r.before.item(item), files)
	if changed {
		h.unpin(item)
	}
	copied := map[string]bool{}
	if previous := h.outcomes[id]; previous != nil && r.has("-resume") && maps.Equal(previous.files, r.before.item(item)) {
		copied = previous.copied
	}
	if !r.has("-resume") || r.logged("start", item) {
		delete(h.outcomes, id)
	}
	if !changed || !r.logged("done", item) {
		return
	}
	if r.traced() {
		hasSource := h.shape.indirect && h.task.sources != nil
		h.outcomes[id] = &outcome{files: files, pinned: !hasSource, copied: copied}
	} else if !h.shape.indirect && !h.task.hasOut {
		h.outcomes[id] = &outcome{pinned: true} // without a trace, no copy is promised
	}
}

// checkProgress keeps a command that does nothing from passing: it succeeds, and runs the tasks of new data.
func (h *history) checkProgress(r *run) {
	maps.DeleteFunc(h.pending, func(item string, _ bool) bool { return r.logged("start", item) })
	switch {
	case r.fault != noFault && r.fault != failure:
	case r.fault == failure && r.code == exitTasksFailed:
	case r.code == exitInvalid && h.task.effect == consumes && !h.shape.indirect && len(h.pending) == 0: // the glob matches nothing
	case !slices.Contains(h.wantedCodes(r), r.code):
		h.t.Errorf("exit code: got %d, want one of %d", r.code, h.wantedCodes(r))
	case len(h.pending) > 0:
		h.t.Errorf("new data: got no task for %v, want one for each", h.pending)
	}
}

// wantedCodes: a run without a failed task fails if pins have left it with other results than those of a shell loop.
func (h *history) wantedCodes(r *run) []int {
	if h.task.effect != edits || !r.has("-resume") || r.has("-accept") {
		return []int{0}
	}
	if h.accepted[r.label] || !h.task.pinsOutputs() { // without outputs, no file shows that a result is out of date
		return []int{0, exitTasksFailed}
	}
	for path, content := range h.loopResults(r.label) {
		if r.after[path] != content {
			return []int{exitTasksFailed}
		}
	}
	if r.has("-rerun") { // it declares all results out of date
		return []int{0, exitTasksFailed}
	}
	return []int{0}
}

// checkEqualsLoop: ordinary tasks leave the results of a shell loop, and the user's files as they were.
func (h *history) checkEqualsLoop(r *run) {
	want := h.loopResults(r.label)
	if len(want) < len(h.items) {
		h.t.Fatalf("got %q from the shell loop, want results for %s", want, strings.Join(h.items, ", "))
	}
	maps.Copy(want, h.sources)
	for _, path := range want.paths() {
		if r.after[path] != want[path] {
			h.t.Errorf("shell loop: got %q in %s, want %q", r.after[path], path, want[path])
		}
	}
}

// loopResults runs a shell loop on a copy of the user's files.
func (h *history) loopResults(label string) tree {
	fresh := newProject(h.t)
	for path, content := range h.sources {
		fresh.write(fresh.path(path), content)
	}
	fresh.mustRun(h.loop(label))
	return fresh.readTree(fresh.dir).filter(isResult)
}
