package mirror

import "slices"

// Size, time and mode do not prove that a file is unchanged: `cp -p` replaces one by another with the same time, and a write through mmap
// need not change the time. So a new mark, and a fetch during a run, make the two sides compare contents. Unless that shows them equal, the
// plans take a new mark for an edit.

// changedMark differs from the mark of any file.
const changedMark = 1

// isAlike reports whether two versions of a file differ at most in their marks.
func isAlike(a, b Stat) bool {
	a.Mark = b.Mark
	return a.Kind == File && a == b
}

// withKnownMarks returns the record of a path with the present marks wherever there is nothing to compare: the record has no mark, as
// from an earlier release, or a run has removed the other side's file.
func (s State) withKnownMarks(p string) Record {
	r := s.Manifest[p]
	if isAlike(r.Here, s.Here[p]) && (r.Here.Mark == 0 || r.There.Kind == Absent) {
		r.Here = s.Here[p]
	}
	if isAlike(r.There, s.There[p]) && r.There.Mark == 0 {
		r.There = s.There[p]
	}
	return r
}

// Doubtful returns the sorted paths whose contents must be compared. isIdle says that no run is under way.
func (s State) Doubtful(isIdle bool) (paths []string) {
	for p := range s.Manifest {
		r, here, there := s.withKnownMarks(p), s.Here[p], s.There[p]
		if isAlike(r.Here, here) && isAlike(r.There, there) && (r.Here != here || r.There != there || r.IsEarly && isIdle) {
			paths = append(paths, p)
		}
	}
	slices.Sort(paths)
	return paths
}

// Verified corrects the manifest by the outcome for each doubtful path, and returns the notes that store the corrections.
func (s State) Verified(isEqual map[string]bool) (notes []Action) {
	for p, before := range s.Manifest {
		r := s.withKnownMarks(p)
		switch equal, isCompared := isEqual[p]; {
		case equal:
			r.Here, r.There, r.IsEarly = s.Here[p], s.There[p], false
		case r.IsEarly && isCompared:
			r.There.Mark = changedMark
		}
		if r != before {
			s.Manifest[p] = r
			notes = append(notes, Action{Note, p, r})
		}
	}
	return notes
}
