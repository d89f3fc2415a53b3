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
	files map[string][]string // paths by their name within the item, with {} for the item's own name
	count int                 // of the paths; no items are added beyond maxOthers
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
	s, targets := j.named.search, j.targets(item)
	name := s.clean(j.plan.Name(item))
	if !isDir(name) {
		if _, isTarget := targets[name]; !isTarget && !j.editsItems {
			j.modified.add(j.plan.Name(item))
		}
		return
	}
	d := &j.dirChanges
	if d.count >= maxOthers {
		return
	}
	if d.items++; d.files == nil {
		d.files = map[string][]string{}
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
		d.files[key], d.count = append(d.files[key], path), d.count+1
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
		d.files = map[string][]string{}
	}
	targets, values := j.targets(item), j.plan.Paths(item)
	for _, f := range files.files {
		path, column := j.named.search.clean(f.path), strconv.Itoa(slices.Index(values, f.path))
		if _, isTarget := targets[path]; f.changed > j.started && !isTarget {
			d.files[column], d.count = append(d.files[column], path), d.count+1
		}
	}
}

// NoteModified tells which finished items changed during their run. Nobody knows whether their tasks did that, or read an older version.
func (j *Journal) NoteModified() {
	var files examples
	d := &j.dirChanges
	for _, key := range slices.Sorted(maps.Keys(d.files)) {
		if paths := d.files[key]; len(paths) == 1 || len(paths) < d.items {
			for _, path := range slices.Compact(slices.Sorted(slices.Values(paths))) {
				files.add(path)
			}
		}
	}
	notes := j.modified.appendTo(nil, "%s changed during the run; if not by their tasks, touch them and use -resume", "finished item")
	notes = files.appendTo(notes, "%s in finished items changed during the run; if not by their tasks, touch them and use -resume", "file")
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
