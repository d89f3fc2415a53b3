package mirror

import (
	"maps"
	"path"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Op is what an action does.
type Op uint8

// The operations. The record of an action has the versions that the plan has seen: one replaces or removes nothing else.
const (
	// Note only stores the record.
	Note Op = iota + 1
	Fetch
	// Conflict keeps the user's version, and saves that of the host elsewhere unless their contents are equal.
	Conflict
	// RemoveHere moves a file aside, unless -prune has removed it.
	RemoveHere
	Send
	RemoveThere
	// Discard removes a partial file on the host.
	Discard
)

// Action is a step of a plan.
type Action struct {
	Op   Op
	Path string
	Record
}

// Replaces reports whether an action replaces or removes a file on the host.
func (a Action) Replaces() bool {
	return (a.Op == Send || a.Op == RemoveThere) && a.There.Kind != Absent && a.There.Kind != Dir
}

// Resolved returns the record after a Conflict whose versions differ. The next Push sends the user's.
func (a Action) Resolved() Record { return Record{Here: Stat{Kind: Stale}, There: a.There} }

// State is all that a plan depends on.
type State struct {
	Manifest    Manifest
	Here, There Listing
	// WeakHere and WeakThere have the files of [Scan.Weak] that must be compared with their records.
	WeakHere, WeakThere map[string]bool
	// Removed has the paths that runs have removed on the host. Others that are absent there were purged.
	Removed map[string]bool
	// Class applies the rules of the user's machine.
	Class func(p string, isDir bool) Class
	// IsOpen reports whether a file here is open for writing. It may be nil.
	IsOpen func(p string) bool
	// IsPrivate is [Scan.IsPrivate]. It may be nil.
	IsPrivate func(p string) bool
	// Outs has the directories of -o of the runs whose files are being fetched, each with a slash at the end.
	Outs []string
}

// class returns how a path travels. The host cannot make an ignored one travel.
func (s State) class(p string) Class {
	if s.Here.Hides(p) || s.There.Hides(p) {
		return Stays
	}
	kind := s.Here[p].Kind
	if kind == Absent {
		kind = s.There[p].Kind
	}
	return s.Class(p, kind == Dir || kind == Absent && s.Manifest[p].Here.Kind == Dir)
}

// differing returns the sorted paths that are not ignored, are in a listing or the manifest, and satisfy a condition.
func (s State) differing(side Listing, differs func(p string) bool) []string {
	found := map[string]bool{}
	add := func(p string) {
		if differs(p) && s.class(p) != Stays {
			found[p] = true
		}
	}
	for p := range side {
		add(p)
	}
	for p := range s.Manifest {
		if side[p].Kind == Absent {
			add(p)
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// Pull returns what brings the changes of the host here. There and Manifest may lack the paths in which they agree.
func (s State) Pull() []Action {
	changed := s.differing(s.There, func(p string) bool {
		r := s.Manifest[p]
		return s.There[p] != r.There || r.WasIgnored && s.Here[p].Kind == Absent
	})
	plan := pull{State: s, children: map[string]int{}, cleared: map[string]bool{}, fetched: map[string]bool{}}
	for p := range s.Here {
		plan.children[parent(p)]++
	}
	for _, p := range slices.Backward(changed) {
		if s.There[p].Kind == Absent && s.Removed[p] {
			plan.addRemoved(p)
		}
	}
	for _, p := range changed {
		if s.There[p].Kind != Absent && !plan.fetched[p] {
			plan.addChanged(p)
			plan.addJournals(p)
		}
	}
	return plan.actions
}

// pull is a plan in the making.
type pull struct {
	State
	actions  []Action
	children map[string]int  // how many entries each directory here has after the actions
	cleared  map[string]bool // the files here that make way for a directory
	fetched  map[string]bool // the journals that addJournals has added
}

func (s *pull) add(op Op, p string, r Record) { s.actions = append(s.actions, Action{op, p, r}) }

// addJournals fetches a database with all its journals, even unchanged ones: the old files move away together, and a kill may have
// left only some of them here.
func (s *pull) addJournals(database string) {
	if n := len(s.actions); n == 0 || s.actions[n-1].Path != database || s.actions[n-1].Op != Fetch || s.There[database].Kind != File {
		return
	}
	for _, suffix := range sheaf.JournalSuffixes {
		p := database + suffix
		r, here, there := s.Manifest[p], s.Here[p], s.There[p]
		isOnlyEditedHere := there == r.There && here.Kind != Absent && here != r.Here
		if there.Kind == File && here.Kind != Dir && !isOnlyEditedHere && (s.class(p) == Travels || s.class(p) == OnlyFetched) {
			s.add(Fetch, p, Record{Here: here, There: there})
			s.fetched[p] = true
		}
	}
}

// addRemoved handles a path that a run has removed.
func (s *pull) addRemoved(p string) {
	r, here := s.Manifest[p], s.Here[p]
	switch {
	case here.Kind == Absent:
		s.add(Note, p, Record{})
	case sheaf.JournalOf(p) != "" && s.isInUse(p): // it is sent again with the user's database
		s.add(Note, p, Record{})
	case (r.Fetched || s.isObsoleteJournal(p)) && here == r.Here && s.children[p] == 0 && s.class(p) == Travels && !s.isInUse(p):
		s.add(RemoveHere, p, Record{Here: here})
		s.children[parent(p)]--
	default:
		s.add(Note, p, Record{Here: r.Here, Fetched: r.Fetched})
	}
}

// addChanged handles a path that is new or has changed on the host.
func (s *pull) addChanged(p string) {
	r, here, there := s.Manifest[p], s.Here[p], s.There[p]
	seen := Record{Here: here, There: there}
	switch {
	case here == there && here.Kind != File:
		s.add(Note, p, seen)
	case s.class(p) == OnlySent && (here == r.Here || here.Kind == Absent):
	case path.Base(p)[0] == '.' && deps.IsNoise(path.Base(p)): // of an editor on the host
	case s.isObstructed(p), s.isInUse(p):
		s.add(Conflict, p, seen)
	case here.Kind == Absent, s.Displaces(p):
		s.add(Fetch, p, seen)
	case here != r.Here, s.children[p] > 0, there.Kind == Dir && !r.Fetched, isTorn(r, there):
		s.add(Conflict, p, seen)
	default:
		s.add(Fetch, p, seen)
		s.cleared[p] = there.Kind == Dir
	}
}

// isObstructed reports whether the user has a file or a link where a path needs a directory.
func (s *pull) isObstructed(p string) bool {
	for dir := parent(p); dir != ""; dir = parent(dir) {
		if kind := s.Here[dir].Kind; (kind == File || kind == Link) && !s.cleared[dir] {
			return true
		}
	}
	return false
}

// isTorn reports whether a file that was sent has shrunk without a write, as after a power failure of the host. That is no edit.
func isTorn(r Record, there Stat) bool {
	return !r.Fetched && there.Kind == File && there.Time == r.There.Time && there.Size < r.There.Size
}

// Push returns what brings the user's edits to the host, after those of Pull are done. upkeep has notes, and sends again what has
// vanished there, which is only known while no run is under way.
func (s State) Push() (edits, upkeep []Action) {
	upkeep = s.noteIgnored()
	changed := s.differing(s.Here, func(p string) bool {
		r := s.Manifest[p]
		return s.Here[p] != r.Here || r.There.Kind != Absent && s.There[p].Kind == Absent
	})
	for _, p := range slices.Backward(changed) {
		r, there := s.Manifest[p], s.There[p]
		switch {
		case s.Here[p].Kind != Absent:
		case there.Kind == Absent:
			upkeep = append(upkeep, Action{Note, p, Record{}})
		case there == r.There && !r.WasIgnored && !s.isIgnored(p, r): // otherwise its edit wins
			edits = append(edits, Action{RemoveThere, p, Record{There: there}})
		}
	}
	for _, p := range changed {
		r, here := s.Manifest[p], s.Here[p]
		if s.There[p].Kind == Absent {
			r.There = Stat{}
		}
		switch {
		case here.Kind == Absent, s.class(p) == OnlyFetched:
		case s.isUnsent(p):
			if r.There.Kind == File && s.There[p] == r.There { // the conflict has saved it, and tasks must not take it for the user's
				edits = append(edits, Action{RemoveThere, p, Record{There: r.There}})
			}
		case here == r.Here:
			upkeep = append(upkeep, Action{Send, p, r})
		default:
			edits = append(edits, Action{Send, p, Record{Here: here, There: r.There}})
		}
	}
	return edits, upkeep
}

// noteIgnored marks the records of ignored paths, and unmarks those that both sides have again.
func (s State) noteIgnored() (notes []Action) {
	isListed := func(stat Stat) bool { return stat.Kind != Absent && stat.Kind != Ignored }
	for p, r := range s.Manifest {
		isInBoth := isListed(s.Here[p]) && isListed(s.There[p])
		if r.WasIgnored && isInBoth || !r.WasIgnored && !isInBoth && s.isIgnored(p, r) {
			r.WasIgnored = !r.WasIgnored
			notes = append(notes, Action{Note, p, r})
		}
	}
	return notes
}

// isIgnored reports whether the user leaves a path on the host. Naming a result with -with does not change that.
func (s State) isIgnored(p string, r Record) bool {
	class := s.class(p)
	return class == Stays || class == OnlySent && r.Fetched && s.There[p].Kind != Absent
}

// IsWithheld reports whether a file of the user is not sent, because a run has removed it on the host and it has not changed since.
func (s State) IsWithheld(p string) bool {
	r := s.Manifest[p]
	isRemoved := r.There.Kind == Absent && s.There[p].Kind == Absent
	return isRemoved && (r.Here.Kind == File || r.Here.Kind == Link) && s.Here[p] == r.Here && s.class(p) != OnlyFetched
}

// Withheld returns all such files, sorted.
func (s State) Withheld() []string { return s.differing(nil, s.IsWithheld) }
