package deps

import (
	"path"
	"slices"
)

// Restamper gives traces the stamps of the present files, as if their tasks had just run.
type Restamper struct {
	disk     Disk
	sets     Sets
	inputs   map[SetID]SetID  // the new sets, by the old ones
	listings map[string]SetID // by their directories
}

// NewRestamper returns a restamper for traces that refer to sets. It adds the new sets to those.
func NewRestamper(disk Disk, sets Sets) *Restamper {
	return &Restamper{disk, sets, map[SetID]SetID{}, map[string]SetID{}}
}

// Restamp changes a trace. A set that is lost stays so.
func (r *Restamper) Restamp(t *Trace) {
	t.Accesses = r.restampAll(t.Accesses)
	for i, id := range t.Shared {
		files, known := r.sets[id]
		if !known {
			continue
		}
		if _, done := r.inputs[id]; !done {
			r.inputs[id] = r.addSet(r.restampAll(files))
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

func (r *Restamper) restampAll(list []Access) []Access {
	list = slices.Clone(list)
	for i := range list {
		a := &list[i]
		if a.Use&InPath != 0 {
			if program := r.disk.LookPath(path.Base(a.Path)); program != "" {
				a.Path = program
			} else {
				a.Use &^= InPath
			}
		}
		switch a.change() {
		case Unchanged:
			a.Stamp = r.disk.Take(a.Path, InputMethod(a.Use), a.Stamp)
		case ChangedByOne:
			a.Stamp = r.disk.Take(a.Path, AsOutput, a.Stamp)
		}
	}
	SortAccesses(list)
	return list
}
