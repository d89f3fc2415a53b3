package journal

import (
	"hash/maphash"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// dirChanges collects the files in directory items that changed during the run. A name that changed in all of them is an output.
type dirChanges struct {
	items int
	files map[string][]subject // by their name within the item, with {} for the item's own name
	count int                  // of the files; no items are added beyond maxOthers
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
	s := j.named.search
	name := s.clean(j.plan.Name(item))
	if !isDir(name) {
		if !j.isTarget(item, name) {
			j.modified.add(j.plan.Name(item))
		}
		return
	}
	d, targets := &j.dirChanges, j.targets(item)
	if d.count >= maxOthers {
		return
	}
	if d.items++; d.files == nil {
		d.files = map[string][]subject{}
	}
	for _, f := range files.files {
		if f.changed <= j.started {
			continue
		}
		path := s.clean(f.path)
		inside := strings.TrimPrefix(path, name+string(filepath.Separator))
		_, isTarget := targets[path]
		if _, afterCd := targets[inside]; isTarget || afterCd {
			continue
		}
		key := strings.ReplaceAll("/"+inside, "/"+filepath.Base(name)+".", "/{}.")
		d.files[key], d.count = append(d.files[key], subject{changedInItem, path, j.plan.Name(item)}), d.count+1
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

// noteRow is noteChanged for the files that the values of a row or a line name. A column counts like a name in directories.
func (j *Journal) noteRow(item int, files *fileSet) {
	d := &j.dirChanges
	if d.count >= maxOthers {
		return
	}
	if d.items++; files.changed <= j.started {
		return
	}
	if d.files == nil {
		d.files = map[string][]subject{}
	}
	targets, values := j.targets(item), j.plan.Paths(item)
	for _, f := range files.files {
		path, column := j.named.search.clean(f.path), strconv.Itoa(slices.Index(values, f.path))
		if _, isTarget := targets[path]; f.changed > j.started && !isTarget {
			d.files[column], d.count = append(d.files[column], subject{changedInItem, path, j.plan.Name(item)}), d.count+1
		}
	}
}

// NoteModified tells which finished items changed during their run. Nobody knows whether their tasks did that, or read an older version.
func (j *Journal) NoteModified() {
	var files examples
	d := &j.dirChanges
	for _, key := range slices.Sorted(maps.Keys(d.files)) {
		changed, output := d.files[key], subject{Kind: usualOutput, Name: key}
		if len(changed) > 1 && len(changed) >= d.items || j.doubts[output] != 0 {
			j.addDoubt(output, j.started)
			continue
		}
		slices.SortFunc(changed, func(a, b subject) int { return strings.Compare(a.Name, b.Name) })
		for i, s := range changed {
			if j.addDoubt(s, j.started); i == 0 || s.Name != changed[i-1].Name {
				files.add(s.Name)
			}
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
	}
	j.modified, j.overtaken, j.dirChanges, j.aliases = examples{}, examples{}, dirChanges{}, aliases{}
}
