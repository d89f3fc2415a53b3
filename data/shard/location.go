package shard

import "github.com/sheaf-run/agent/sheaf"

// Location is the position of an atom, or a part of one, in its source.
type Location struct {
	Input int    // index of the input
	Rel   string // path relative to the source's root; "" is the root
	Path  string // path in the tree
}

// Locate returns the position of an atom. A directory above several mounts has one for each of them.
func Locate(inputs []sheaf.Input, a *sheaf.Atom) []Location {
	var all []Location
	for i, in := range inputs {
		switch {
		case a.Path == in.Mount:
			return []Location{{Input: i, Path: a.Path}}
		case sheaf.PathWithin(a.Path, in.Mount):
			rel := a.Path[len(in.Mount):]
			if in.Mount != "/" {
				rel = rel[1:]
			}
			return []Location{{Input: i, Rel: rel, Path: a.Path}}
		case sheaf.PathWithin(in.Mount, a.Path):
			all = append(all, Location{Input: i, Path: in.Mount})
		}
	}
	return all
}
