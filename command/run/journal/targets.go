package journal

import (
	"bytes"
	"encoding/gob"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// targetsFile has the redirected outputs of earlier runs, as a map from their paths to a target each.
const targetsFile = "targets"

// target is a file that a task has written with > or tee.
type target struct {
	Owner   string // the item, or the file that the piece is a part of
	Version uint64
	Values  uint64 // of the command's variables
}

// WarnOldTargets records the files to which tasks have redirected their output, and warns about those of earlier runs whose items are gone
// or have other numbers now. Call it when the tasks have ended. j may be nil.
func (j *Journal) WarnOldTargets() {
	if j == nil || j.file == nil {
		return
	}
	file, old, next := filepath.Join(j.dir, targetsFile), map[string]target{}, map[string]target{}
	if data, err := os.ReadFile(file); err == nil && gob.NewDecoder(bytes.NewReader(data)).Decode(&old) != nil {
		clear(old)
	}
	known, listed := len(old), map[string]bool{}
	var values uint64
	for _, f := range j.code {
		if f.Role == roleVariable {
			values = mix(values, f.Stamp.Content)
		}
	}
	numbered := j.plan.PieceBytes > 0 || j.plan.Units > 0 && j.plan.Key(0) != ""
	for _, t := range old {
		listed[t.Owner] = false
	}
	for item := j.plan.Items - 1; item >= 0 && (len(old) > 0 || len(next) < maxOthers); item-- { // a shorter list loses the last numbers
		owner := j.targetOwner(item)
		if _, ok := listed[owner]; ok {
			listed[owner] = true
		}
		for path, appends := range j.targets(item) {
			t, recorded := old[path]
			if delete(old, path); appends || len(next) >= maxOthers {
				continue
			}
			if isInput(path) && statFiles([]string{path}, false).changed > j.started {
				t, recorded = target{owner, Version(path), values}, !j.plan.Files || !isGone(owner) // its task may have deleted the item
			}
			if recorded {
				next[path] = t
			}
		}
	}
	var leftovers []string
	hint := removalHint
	for _, path := range slices.Sorted(maps.Keys(old)) {
		if t := old[path]; Version(path) == t.Version && len(next) < maxWritten {
			// An item that writes elsewhere because a variable has changed has two results.
			if next[path] = t; listed[t.Owner] && numbered && t.Values == values || !listed[t.Owner] && j.isOwnerGone(t.Owner) {
				if leftovers = append(leftovers, path); j.plan.Files && isGone(t.Owner) {
					hint = onlyCopyHint
				}
			}
		}
	}
	if known+len(next) > 0 {
		var data bytes.Buffer
		_ = gob.NewEncoder(&data).Encode(next)      // it cannot fail
		_ = os.WriteFile(file, data.Bytes(), 0o600) // the journal reports a disk that fails
	}
	j.warnFiles(leftovers, "kept %s that earlier tasks redirected their output to, but that a new run on these items would not write",
		"file", "old-targets", hint)
}

func (j *Journal) targetOwner(item int) string {
	if j.plan.PieceBytes == 0 {
		return j.plan.Name(item)
	}
	if paths := j.plan.Paths(item); len(paths) > 0 {
		return paths[0]
	}
	return "" // stdin
}

// isOwnerGone reports whether an item that the list lacks is gone, and not only left out of this run.
func (j *Journal) isOwnerGone(owner string) bool {
	if p := j.plan; p.Files || p.PieceBytes > 0 {
		return owner == "" || isGone(owner)
	}
	rows := j.opts.Code.Rows
	return !j.plan.Sweep && (rows != "" && rows != "-" || j.plan.Units > 0 && j.plan.Key(0) != "")
}
