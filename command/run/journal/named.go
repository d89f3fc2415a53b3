package journal

import "slices"

func (j *Journal) namedPaths(item int) []string {
	if j.plan.Named == nil {
		return nil
	}
	return j.plan.Named(item)
}

// stampNamed returns the state of the files that the command derives from an item.
func (j *Journal) stampNamed(item int) (named []namedFile) {
	for i, path := range j.namedPaths(item) {
		if files := statFiles([]string{path}, false); len(files.files) > 0 {
			named = append(named, namedFile{int64(i), files.changed > j.started, files.read(stamp{}, false)})
		}
	}
	return named
}

// hasSameNamed compares the files that the command derives from an item with their state after its task, and refreshes their stamps.
func (r *revision) hasSameNamed(m *member, item int) bool {
	for i, path := range r.namedPaths(item) {
		old := &namedFile{}
		if k := slices.IndexFunc(m.Named, func(f namedFile) bool { return f.Index == int64(i) }); k >= 0 {
			old = &m.Named[k]
		}
		files := statFiles([]string{path}, false)
		now := files.read(old.Stamp, false)
		switch {
		case now.Content == old.Stamp.Content:
		case old.Written && m.Modified: // an output is not worth modifying the item twice
		case old.Written && slices.ContainsFunc(r.earlier.Runs, func(p period) bool { return p.has(files.changed) }):
			r.shared.add(path) // later tasks wrote to it too, as to a log
		default:
			return false
		}
		old.Stamp = now
	}
	return true
}
