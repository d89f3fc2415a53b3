package mirror

import "slices"

// Size, time and mode do not prove that a file is unchanged: `cp -p` replaces one by another with the same time, and a write through mmap
// need not change the time. So a file with a new or a weak mark, and one that was fetched during a run, is compared with the digest of its
// record. Unless they are equal, the plans take a new mark for an edit.

// changedMark differs from the mark of any file.
const changedMark = 1

// isAlike reports whether two versions of a file differ at most in their marks.
func isAlike(a, b Stat) bool {
	a.Mark = b.Mark
	return a.Kind == File && a == b
}

// withKnownMarks returns the record of a path with the present marks if there is nothing to compare a file with. A record without a
// digest has only the file of the other side.
func (s State) withKnownMarks(p string) Record {
	r, here, there := s.Manifest[p], s.Here[p], s.There[p]
	isComparable := r.Digest != Digest{} || isAlike(r.Here, here) && isAlike(r.There, there)
	if isAlike(r.Here, here) && (r.Here.Mark == 0 || !isComparable) {
		r.Here = here
	}
	if isAlike(r.There, there) && (r.There.Mark == 0 || !isComparable) {
		r.There = there
	}
	return r
}

// Doubtful returns the sorted paths of each side whose digests are needed. withEarly adds the files that were fetched during a run.
func (s State) Doubtful(withEarly bool) (here, there []string) {
	for p := range s.Manifest {
		r := s.withKnownMarks(p)
		isKnown := r.Digest != Digest{}
		doubtsHere := isAlike(r.Here, s.Here[p]) && (r.Here != s.Here[p] || isKnown && s.WeakHere[p])
		doubtsThere := isAlike(r.There, s.There[p]) && (r.There != s.There[p] || isKnown && s.WeakThere[p] || r.IsEarly && withEarly)
		needsBoth := !isKnown && (doubtsHere || doubtsThere)
		if doubtsHere || needsBoth {
			here = append(here, p)
		}
		if doubtsThere || needsBoth {
			there = append(there, p)
		}
	}
	slices.Sort(here)
	slices.Sort(there)
	return here, there
}

// Verified corrects the manifest by the digests of the doubtful paths, and returns the notes that store the corrections. isIdle says that
// no run is under way.
func (s State) Verified(here, there map[string]Digest, isIdle bool) (notes []Action) {
	for p, before := range s.Manifest {
		r := s.withKnownMarks(p)
		if r.Digest == (Digest{}) && here[p] == there[p] {
			r.Digest = here[p]
		}
		isKnown := r.Digest != Digest{}
		if digest, isCompared := here[p]; isKnown && digest == r.Digest {
			r.Here = s.Here[p]
		} else if isCompared && isKnown && s.WeakHere[p] {
			r.Here.Mark = changedMark
		}
		if digest, isCompared := there[p]; isKnown && digest == r.Digest {
			r.There, r.IsEarly = s.There[p], r.IsEarly && !isIdle
		} else if isCompared && (r.IsEarly || isKnown && s.WeakThere[p]) {
			r.There.Mark = changedMark
		}
		if r != before {
			s.Manifest[p] = r
			notes = append(notes, Action{Note, p, r})
		}
	}
	return notes
}
