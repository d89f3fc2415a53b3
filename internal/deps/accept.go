package deps

import (
	"maps"
	"path"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"
)

// Restamper gives traces the stamps of the present files, as if their tasks had just run. It adds the inputs that changed files lead to.
type Restamper struct {
	disk     Disk
	resolver *Resolver
	sets     Sets
	named    func(path string) []string
	inputs   map[SetID]SetID  // the new sets, by the old ones
	listings map[string]SetID // by their directories

	changed  map[string][]Access // the further inputs, by each path that has changed
	dirLinks map[uint64]string   // the links that lead to other directories now, by the hash of their former target
}

// NewRestamper returns a restamper for traces that refer to sets. It adds the new sets to those. named returns the files that a
// file names, if it is a script.
func NewRestamper(disk Disk, sets Sets, named func(path string) []string) *Restamper {
	return &Restamper{disk: disk, resolver: NewResolver(disk.Dir), sets: sets, named: named, inputs: map[SetID]SetID{},
		listings: map[string]SetID{}, changed: map[string][]Access{}, dirLinks: map[uint64]string{}}
}

// Changed returns the sorted paths that have got other stamps.
func (r *Restamper) Changed() []string { return slices.Sorted(maps.Keys(r.changed)) }

// Restamp changes a trace. A set that is lost stays so.
func (r *Restamper) Restamp(t *Trace) {
	r.findDirLinks(t.Accesses)
	for _, id := range t.Shared {
		if _, done := r.inputs[id]; !done {
			r.findDirLinks(r.sets[id])
		}
	}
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
	for _, l := range t.Listings {
		if l.Dir = r.behindNewLink(l.Dir); l.Dir != "" {
			t.Listings = append(t.Listings, l)
		}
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
	var added []Access
	for i, old := range list {
		a := r.restamp(old)
		list[i] = a
		if !a.Stamp.Equal(old.Stamp) {
			added = append(added, r.noteChanged(a)...)
		}
		if name := r.behindNewLink(a.Path); name != "" && !a.IsWritten() {
			added = append(added, r.newInputs(name, a.Use)...)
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
	if a.Use&Intact != 0 && a.Stamp.Kind == LargeFile {
		a.Before.Content = r.disk.Take(a.Path, AsContent, Stamp{}).Content
	}
	return a
}

// noteChanged returns what a changed input leads to: the target of a link, and the files that a script names.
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
		for _, name := range r.named(a.Path) {
			added = append(added, r.newInputs(r.resolver.Resolve(name), Opened)...)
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

func (r *Restamper) findDirLinks(list []Access) {
	for _, a := range list {
		if a.Stamp.Kind != Link || r.disk.Stamp(a.Path, a.Stamp).Equal(a.Stamp) {
			continue
		}
		if r.disk.Take(r.resolver.ResolveDir(a.Path), AttributesOnly, Stamp{}).Kind == Dir {
			r.dirLinks[a.Stamp.Content] = a.Path
		}
	}
}

// behindNewLink returns what a task would use now in the place of a path that it has reached through a link to a directory, or "".
// A trace has only a hash of the link's target, so this tries the usual spellings of each directory above the path.
func (r *Restamper) behindNewLink(name string) string {
	for former, link := range r.dirLinks {
		absolute := r.absolute(name)
		for dir := absolute; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			relative, _ := filepath.Rel(filepath.Dir(r.absolute(link)), dir) // both are absolute
			for _, target := range []string{dir, relative, "./" + relative} {
				if xxh3.HashString(target) == former || xxh3.HashString(target+"/") == former {
					return r.resolver.Resolve(r.resolver.ResolveDir(link) + absolute[len(dir):])
				}
			}
		}
	}
	return ""
}

func (r *Restamper) absolute(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(r.disk.Dir, name)
}
