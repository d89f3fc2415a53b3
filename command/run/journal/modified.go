package journal

import (
	"hash/maphash"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/run/outdir"
)

// itemFiles tracks the files in directory items, and those that rows name.
type itemFiles struct {
	old     map[uint64]bool // hashes of those that were there before this run, and that no run has created
	listed  int             // old covers the items before this one
	changed []subject       // during the run; at most maxOthers
}

// listItemFiles finds the old files of the first pending items. Birth times alone would take a replaced file for a new one.
func (j *Journal) listItemFiles() {
	d := &j.itemFiles
	d.old = map[uint64]bool{}
	for cost := 0; d.listed < j.plan.Items && cost < maxOthers && !j.plan.OnCopies; d.listed++ {
		if j.states[d.listed] != Pending {
			continue
		}
		if j.plan.Files && !isDir(j.plan.Name(d.listed)) {
			return
		}
		files := statFiles(j.plan.Paths(d.listed), j.plan.Files).files
		for _, f := range files {
			d.old[xxh3.HashString(f.path)] = !j.bornInRun(f.path)
		}
		cost += 1 + len(files)
	}
}

func (j *Journal) bornInRun(path string) bool {
	born, _ := outdir.Birth(path)
	return born > j.started || slices.ContainsFunc(j.earlierRuns, func(p period) bool { return p.has(born) })
}

// aliases finds the changed items that are one file under several names.
type aliases struct {
	seed  maphash.Seed
	first map[uint64]int32 // changed items, by a hash of their real paths
	names examples
}

// noteAlias notes a changed item if another one with the same real path has changed too.
func (j *Journal) noteAlias(item int) {
	a, name := &j.aliases, j.plan.Name(item)
	path := name
	if cwd, err := os.Getwd(); err == nil && !filepath.IsAbs(name) {
		path = cwd + "/" + name // Join would resolve .. before the links
	}
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return
	}
	if a.first == nil {
		a.seed, a.first = maphash.MakeSeed(), map[uint64]int32{}
	}
	key := maphash.String(a.seed, path)
	if first, ok := a.first[key]; !ok {
		a.first[key] = int32(item)
	} else if other := j.plan.Name(int(first)); other != name {
		a.names.add(min(name, other) + " = " + max(name, other))
	}
}

// noteChanged notes an item that changed during the run, unless the command shows that it writes there.
func (j *Journal) noteChanged(item int, files *fileSet) {
	j.noteAlias(item)
	if name := j.named.search.clean(j.plan.Name(item)); isDir(name) {
		j.noteFiles(item, files)
	} else if !j.isTarget(item, name) {
		j.modified.add(j.plan.Name(item))
	}
}

// noteFiles notes the changed files of a directory or a row, unless its task redirects to them or tasks have created them.
func (j *Journal) noteFiles(item int, files *fileSet) {
	d, s, name := &j.itemFiles, j.named.search, j.plan.Name(item)
	if files.changed <= j.started {
		return
	}
	targets := j.targets(item)
	for _, f := range files.files {
		if f.changed <= j.started || len(d.changed) >= maxOthers {
			continue
		}
		path := s.clean(f.path)
		_, isTarget := targets[path]
		_, afterCd := targets[strings.TrimPrefix(path, s.clean(name)+string(filepath.Separator))]
		if !isTarget && !afterCd && (d.old[xxh3.HashString(f.path)] || item >= d.listed && !j.bornInRun(f.path)) {
			d.changed = append(d.changed, subject{changedInItem, path, name})
		}
	}
}

// isTarget reports whether the task of an item redirects output to a file.
func (j *Journal) isTarget(item int, path string) bool {
	_, found := j.targets(item)[j.named.search.clean(path)]
	return found
}

// noteEdited is noteChanged for an item that is reused. The doubts about the files of a directory are recorded, unless its run was killed.
func (r *revision) noteEdited(item int, run int64) {
	switch name := r.plan.Name(item); {
	case r.copies.runs[run], r.isTarget(item, name):
	case !isDir(name):
		r.modified.add(name)
	case !r.earlier.ended && run == r.earlierRuns[len(r.earlierRuns)-1].Start:
		r.killedDirs = append(r.killedDirs, name)
	}
}

// NoteModified tells which finished items changed during their run. Nobody knows whether their tasks did that, or read an older version.
func (j *Journal) NoteModified() {
	var files examples
	changed := j.itemFiles.changed
	slices.SortFunc(changed, func(a, b subject) int { return strings.Compare(a.Name, b.Name) })
	for i, s := range changed {
		if j.addDoubt(s, j.started); i == 0 || s.Name != changed[i-1].Name {
			files.add(s.Name)
		}
	}
	notes := j.modified.appendTo(nil, "%s changed during the run; if not by their tasks, touch them and use -resume", "finished item")
	notes = files.appendTo(notes, changedInItemFormat, "file")
	notes = j.overtaken.appendTo(notes, "files of %s changed after the submission; -resume repeats their tasks", "item")
	for _, note := range notes {
		j.opts.Notify(note)
	}
	const twice = "%s changed under two names, so tasks may have changed the same data twice; name each file once"
	for _, warning := range j.aliases.names.appendTo(nil, twice, "item") {
		j.opts.Warn(warning)
		j.Repeat(DoneTwice, warning)
	}
	j.modified, j.overtaken, j.itemFiles.changed, j.aliases = examples{}, examples{}, nil, aliases{}
}
