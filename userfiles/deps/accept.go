package deps

import (
	"maps"
	"path"
	"slices"

	"github.com/sheaf-run/agent/sheaf/subpath"
)

// Restamper gives traces the stamps of the present files, as if their tasks had just run. It adds the inputs that changed files lead to.
type Restamper struct {
	disk     Disk
	resolver *Resolver
	sets     Sets
	named    func(path string) []string
	inputs   map[SetID]SetID  // the new sets, by the old ones
	listings map[string]SetID // by their directories

	changed map[string][]Access // the further inputs, by each path that has changed
	links   movedLinks
}

// NewRestamper returns a restamper for traces that refer to sets. It adds the new sets to those. named returns the files that a
// file names, if it is a script.
func NewRestamper(disk Disk, sets Sets, named func(path string) []string) *Restamper {
	return &Restamper{disk: disk, resolver: NewResolver(disk.Dir), sets: sets, named: named, inputs: map[SetID]SetID{},
		listings: map[string]SetID{}, changed: map[string][]Access{}, links: newMovedLinks(disk, sets)}
}

// Changed returns the sorted paths that have got other stamps.
func (r *Restamper) Changed() []string { return slices.Sorted(maps.Keys(r.changed)) }

// Restamp changes a trace. A set that is lost stays so.
func (r *Restamper) Restamp(t *Trace) {
	var added []Access
	for _, link := range r.links.find(t) {
		added = append(added, r.follow(t, link)...)
	}
	t.Accesses = r.restampAll(t.Accesses, added)
	for i, id := range t.Shared {
		files, known := r.sets[id]
		if !known {
			continue
		}
		if _, done := r.inputs[id]; !done {
			r.inputs[id] = r.addSet(r.restampAll(files, nil))
		}
		t.Shared[i] = r.inputs[id]
	}
	for i, l := range t.Listings {
		if _, done := r.listings[l.Dir]; !done {
			r.listings[l.Dir] = r.addSet(r.disk.Listing(l.Dir))
		}
		t.Listings[i].Names = r.listings[l.Dir]
	}
}

func (r *Restamper) addSet(files []Access) SetID {
	id := NewSetID(files)
	r.sets[id] = files
	return id
}

// restampAll returns a list with new stamps, and with those of some further inputs that it lacks.
func (r *Restamper) restampAll(list, added []Access) []Access {
	list = slices.Clone(list)
	for i, old := range list {
		a := r.restamp(old)
		list[i] = a
		if !a.Stamp.Equal(old.Stamp) {
			added = append(added, r.noteChanged(a)...)
		}
	}
	SortAccesses(list)
	for _, a := range added {
		if i, found := SearchAccesses(list, a.Path); !found {
			list = slices.Insert(list, i, a)
		}
	}
	return list
}

func (r *Restamper) restamp(a Access) Access {
	if a.Use&InPath != 0 {
		if program := r.disk.LookPath(path.Base(a.Path)); program != "" {
			a.Path = program
		} else {
			a.Use &^= InPath
		}
	}
	switch {
	case a.change() == Unchanged:
		a.Stamp = r.disk.Take(a.Path, InputMethod(a.Use), a.Stamp)
	case a.change() == ChangedByOne, a.Use&Intact != 0:
		a.Stamp = r.disk.Take(a.Path, AsOutput, a.Stamp)
	}
	return a
}

// noteChanged returns what a changed input leads to: the target of a link, and the files that a script names, directly or not.
func (r *Restamper) noteChanged(a Access) []Access {
	added, known := r.changed[a.Path]
	if known || a.IsWritten() {
		r.changed[a.Path] = added
		return added
	}
	if a.Stamp.Kind == Link {
		added = r.newInputs(a.Path, a.Use)
	}
	if a.Use&Opened != 0 {
		seen := map[string]bool{a.Path: true}
		for names := r.named(a.Path); len(names) > 0; names = names[1:] {
			if name := r.resolver.Resolve(names[0]); !seen[name] {
				seen[name] = true
				added, names = append(added, r.newInputs(name, Opened)...), append(names, r.named(name)...)
			}
		}
	}
	r.changed[a.Path] = added
	return added
}

// newInputs returns the access to a path, and that to its target if it is a link.
func (r *Restamper) newInputs(name string, use Use) (inputs []Access) {
	for _, name := range slices.Compact([]string{name, r.resolver.ResolveDir(name)}) {
		inputs = append(inputs, Access{Path: name, Use: use &^ InPath, Stamp: r.disk.Take(name, InputMethod(use), Stamp{})})
	}
	return inputs
}

// follow returns the inputs that a task would now reach through a link, and adds the listings to its trace.
func (r *Restamper) follow(t *Trace, link movedLink) (inputs []Access) {
	present := func(name string) string {
		return r.resolver.Resolve(r.resolver.ResolveDir(link.path) + name[len(link.former):])
	}
	for a := range t.All(r.sets) {
		if !a.IsWritten() && subpath.Within(a.Path, link.former) {
			inputs = append(inputs, r.newInputs(present(a.Path), a.Use)...)
		}
	}
	for _, l := range t.Listings {
		if subpath.Within(l.Dir, link.former) {
			l.Dir = present(l.Dir)
			t.Listings = append(t.Listings, l)
		}
	}
	return inputs
}
