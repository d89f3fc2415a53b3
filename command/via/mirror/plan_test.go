package mirror

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// side is a model of a directory. The size of a file stands for its content: every write has another.
type side Listing

func (s side) hasChildren(p string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s)), func(q string) bool { return parent(q) == p })
}

func (s side) removeAll(p string) {
	maps.DeleteFunc(s, func(q string, _ Stat) bool { return IsWithin(q, p) })
}

// force writes a path as a user does, whatever is in its way.
func (s side) force(p string, stat Stat) {
	for dir := parent(p); dir != ""; dir = parent(dir) {
		s[dir] = Stat{Kind: Dir}
	}
	if stat.Kind != Dir {
		s.removeAll(p)
	}
	s[p] = stat
}

// put writes a path as a Tree does.
func (s side) put(p string, stat, expected Stat) bool {
	for dir := parent(p); dir != ""; dir = parent(dir) {
		if s[dir].Kind == File {
			return false
		}
	}
	if old := s[p]; old.Kind != Absent && !(old.Kind == Dir && stat.Kind == Dir) && (old != expected || s.hasChildren(p)) {
		return false
	}
	s.force(p, stat)
	return true
}

func (s side) remove(p string, expected Stat) (left Stat) {
	if s[p] != expected || s.hasChildren(p) {
		return expected
	}
	delete(s, p)
	return Stat{}
}

// world is a history of both sides.
type world struct {
	t           *rapid.T
	here, there side
	manifest    Manifest
	removed     map[string]bool
	writes      int64
	// mine and hosts have the contents that were written on each side, until somebody has replaced or deleted them knowingly.
	mine, hosts map[int64]bool
	saved       map[int64]bool // in conflicts, or moved aside
	budget      int            // of actions, until the command is killed
}

var modelPaths = []string{"a", "b", "a/x", "a/y", "a/x/z"}

// The host has coarser times.
func onHost(s Stat) Stat {
	s.Time -= s.Time % 10
	return s
}

func (w *world) state() State {
	return State{Manifest: maps.Clone(w.manifest), Here: Listing(maps.Clone(w.here)), There: Listing(maps.Clone(w.there)),
		Removed: w.removed, Class: func(string, bool) Class { return Travels }}
}

// change edits or deletes a path of a side, and returns the contents that are gone.
func (w *world) change(s side, written map[int64]bool) (gone []int64) {
	before := maps.Clone(s)
	p := rapid.SampledFrom(modelPaths).Draw(w.t, "path")
	switch rapid.SampledFrom([]Kind{File, File, Dir, Absent}).Draw(w.t, "kind") {
	case File:
		w.writes++
		s.force(p, Stat{Kind: File, Size: w.writes, Time: w.writes*100 + 7})
		written[w.writes] = true
	case Dir:
		s.force(p, Stat{Kind: Dir})
	default:
		s.removeAll(p)
	}
	for p, stat := range before {
		if stat.Kind == File && s[p] != stat {
			gone = append(gone, stat.Size)
		}
	}
	return gone
}

func (w *world) edit(*rapid.T) {
	for _, content := range w.change(w.here, w.mine) {
		delete(w.mine, content)
		delete(w.hosts, content)
	}
}

// run changes the host. It may overwrite a file of the user, but what it removes must stay here.
func (w *world) run(*rapid.T) {
	before := maps.Clone(w.there)
	for _, content := range w.change(w.there, w.hosts) {
		delete(w.hosts, content)
	}
	for p, stat := range before {
		if now := w.there[p]; now.Kind == File && now != stat {
			delete(w.mine, stat.Size)
		}
	}
	for p, r := range w.manifest {
		if w.there[p].Kind == Absent {
			w.removed[p] = true // without a trace, so is what was purged
		} else if w.there[p] != r.There { // also if it has removed the file first
			delete(w.hosts, r.Here.Size)
			if w.there[p].Kind == File {
				delete(w.mine, r.Here.Size)
			}
		}
	}
}

func (w *world) purge(t *rapid.T) {
	p := rapid.SampledFrom(modelPaths).Draw(t, "path")
	if stat := w.there[p]; stat.Kind == File {
		delete(w.there, p)
		if w.here[p].Size != stat.Size {
			delete(w.hosts, stat.Size)
		}
	}
}

// execute executes a plan, and reports whether it has reached its end. The last action before a kill loses its record.
func (w *world) execute(plan []Action) bool {
	for _, a := range plan {
		r, ok := a.Record, true
		switch a.Op {
		case Fetch:
			r, ok = Record{Here: a.There, There: a.There, Fetched: true}, w.here.put(a.Path, a.There, a.Here)
		case Conflict:
			if a.Here.Kind != a.There.Kind || a.Here.Size != a.There.Size {
				r, w.saved[a.There.Size] = a.Resolved(), true
			}
		case RemoveHere:
			r, w.saved[a.Here.Size] = Record{Here: w.here.remove(a.Path, a.Here)}, true
		case Send:
			r.There = onHost(a.Here)
			ok = w.there.put(a.Path, r.There, a.There)
		case RemoveThere:
			r.There = w.there.remove(a.Path, a.There)
		case Note, Discard:
		}
		if !ok {
			w.t.Fatalf("cannot execute %+v\nhere %v\nthere %v", a, w.here, w.there)
		}
		if w.budget--; w.budget == 0 {
			return false
		}
		w.manifest.Set(a.Path, r)
	}
	return true
}

func (w *world) sync() bool {
	if !w.execute(w.state().Pull()) {
		return false
	}
	clear(w.removed)
	edits, upkeep := w.state().Push()
	return w.execute(append(upkeep, edits...))
}

func (w *world) interruptedSync(t *rapid.T) {
	w.budget = rapid.IntRange(1, 4).Draw(t, "actions")
	w.sync()
}

func (w *world) wholeSync(t *rapid.T) {
	w.budget = -1
	w.sync()
	w.sync() // it records the directories that were created for their files
	edits, upkeep := w.state().Push()
	if pull := w.state().Pull(); len(pull)+len(edits)+len(upkeep) > 0 {
		t.Fatalf("got %v, %v and %v, want nothing to do without a change", pull, edits, upkeep)
	}
	for _, p := range modelPaths {
		here, there := w.here[p], w.there[p]
		wasRemovedByRun := there.Kind == Absent && w.manifest[p].There.Kind == Absent && w.manifest[p].Here == here
		if (here.Kind != there.Kind || here.Size != there.Size) && !wasRemovedByRun && (here.Kind != Absent || there.Kind != Dir) {
			t.Fatalf("%s: got %v here and %v there, want the same", p, here, there)
		}
	}
}

func (w *world) check(t *rapid.T) {
	has := func(s side, content int64) bool {
		return slices.ContainsFunc(modelPaths, func(p string) bool { return s[p].Size == content })
	}
	for content := range w.mine {
		if !has(w.here, content) {
			t.Fatalf("the user's write %d is lost", content)
		}
	}
	for content := range w.hosts {
		if !has(w.here, content) && !has(w.there, content) && !w.saved[content] {
			t.Fatalf("the host's write %d is lost", content)
		}
	}
}

func TestNoEditIsLost(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for range 20 {
			w := &world{t: t, here: side{}, there: side{}, manifest: Manifest{}, removed: map[string]bool{},
				mine: map[int64]bool{}, hosts: map[int64]bool{}, saved: map[int64]bool{}}
			t.Repeat(map[string]func(*rapid.T){"": w.check, "edit": w.edit, "run": w.run, "purge": w.purge,
				"interrupted sync": w.interruptedSync, "sync": w.wholeSync})
		}
	})
}

func TestPull(t *testing.T) {
	file := func(size, time int64) Stat { return Stat{Kind: File, Size: size, Time: time} }
	old, none := file(5, 1), Stat{}
	for name, c := range map[string]struct {
		fetched     bool
		here, there Stat
		class       Class
		want        string
	}{
		"changed on the host":         {false, old, file(6, 2), Travels, fmt.Sprint([]Op{Fetch})},
		"an edit beats a deletion":    {false, none, file(6, 2), Travels, fmt.Sprint([]Op{Fetch})},
		"changed on both sides":       {true, file(7, 3), file(6, 2), Travels, fmt.Sprint([]Op{Conflict})},
		"torn by a power failure":     {false, old, file(0, 1), Travels, fmt.Sprint([]Op{Conflict})},
		"a removed result":            {true, old, none, Travels, fmt.Sprint([]Op{RemoveHere})},
		"a removed and edited result": {true, file(7, 3), none, Travels, fmt.Sprint([]Op{Note})},
		"a removed file of the user":  {false, old, none, Travels, fmt.Sprint([]Op{Note})},
		"newly ignored on the host":   {true, old, Stat{Kind: Ignored}, Travels, "[]"},
		"only sent":                   {false, old, file(6, 2), OnlySent, "[]"},
		"ignored":                     {false, none, file(6, 2), Stays, "[]"},
	} {
		state := State{Manifest: Manifest{"f": {Here: old, There: old, Fetched: c.fetched}}, Here: Listing{"f": c.here},
			There: Listing{"f": c.there}, Removed: map[string]bool{"f": true}, Class: func(string, bool) Class { return c.class }}
		var ops []Op
		for _, a := range state.Pull() {
			ops = append(ops, a.Op)
		}
		if got := fmt.Sprint(ops); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
