package journal

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// dirChanges collects the files in directory items that changed during the run. A name that changed in all of them is an output.
type dirChanges struct {
	items int
	files map[string][]string // paths by their name within the item, with {} for the item's own name
	count int                 // of the paths; no items are added beyond maxOthers
}

// noteChanged notes an item that changed during the run, unless the command shows that it writes there.
func (j *Journal) noteChanged(item int, files *fileSet) {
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

// NoteModified tells which finished items changed during their run. Nobody knows whether their tasks did that, or read an older version.
func (j *Journal) NoteModified() {
	var files examples
	d := &j.dirChanges
	for _, key := range slices.Sorted(maps.Keys(d.files)) {
		if paths := d.files[key]; len(paths) == 1 || len(paths) < d.items {
			for _, path := range paths {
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
	j.modified, j.overtaken, j.dirChanges = examples{}, examples{}, dirChanges{}
}
