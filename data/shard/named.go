package shard

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Named is a set of paths in a job's tree that its rows name. It selects them from a listing as a [Rule] selects the matches of a glob,
// but one of them may be within another. Name all paths first, then Add the listing, then ask for each Atom.
type Named struct {
	inputs  []sheaf.Input
	paths   map[string]int  // index in found
	parents map[string]bool // the directories above them
	found   []namedAtom
	open    []namedDir // the directories whose content may still come
}

type namedAtom struct {
	Atom    // without a Path if the listing lacks it
	version dirVersion
	problem string // why tasks cannot read it
}

type namedDir struct {
	prefix string // its path and a slash
	index  int    // in found
	hash   *TreeHash
}

// NewNamed returns an empty set for a tree of these inputs.
func NewNamed(inputs []sheaf.Input) *Named {
	return &Named{inputs: inputs, paths: map[string]int{}, parents: map[string]bool{"/": true}}
}

// Name adds an absolute, clean path.
func (n *Named) Name(p string) {
	if _, isKnown := n.paths[p]; isKnown {
		return
	}
	n.paths[p] = len(n.paths)
	for dir := parentOf(p); !n.parents[dir]; dir = parentOf(dir) {
		n.parents[dir] = true
	}
}

// Below returns the named paths below a directory, relative to it, in any order.
func (n *Named) Below(dir string) (paths []string) {
	for p := range n.paths {
		if rest, isBelow := strings.CutPrefix(p, dir+"/"); isBelow {
			paths = append(paths, rest)
		}
	}
	return paths
}

func parentOf(p string) string { return p[:max(1, strings.LastIndexByte(p, '/'))] }

// enclosing returns the innermost named path that is p or above it, or "".
func (n *Named) enclosing(p string) string {
	for ; p != "/"; p = parentOf(p) {
		if _, isNamed := n.paths[p]; isNamed {
			return p
		}
	}
	return ""
}

// Reads reports whether a path is named, or is within a named one.
func (n *Named) Reads(p string) bool { return n.enclosing(p) != "" }

// Encloses is Reads for a directory.
func (n *Named) Encloses(dir string) bool { return n.Reads(dir) }

// Descend reports whether a path is read, or is on the way to one that is.
func (n *Named) Descend(p string) bool { return n.parents[p] || n.Reads(p) }

// TakesAnyway reports whether a link to a directory can stay a link, because its target is in the same named directory.
func (n *Named) TakesAnyway(link, target string) bool {
	dir := n.enclosing(link)
	return dir != "" && dir != link && !n.parents[link] && sheaf.PathWithin(target, dir)
}

// SkipsAsHidden is always false: a name is taken as it is.
func (*Named) SkipsAsHidden(string, bool) bool { return false }

// Add takes the next entries of the listing, in order.
func (n *Named) Add(entries []sheaf.Entry) error {
	if n.found == nil {
		n.found = make([]namedAtom, len(n.paths))
	}
	for i := range entries {
		e := &entries[i]
		n.open = slices.DeleteFunc(n.open, func(dir namedDir) bool {
			switch {
			case strings.HasPrefix(e.Path, dir.prefix):
				n.addToDir(dir, e)
			case e.Path > dir.prefix:
				n.close(dir)
				return true
			}
			return false
		})
		if index, isNamed := n.paths[e.Path]; isNamed {
			n.match(index, e)
		}
	}
	return nil
}

func (n *Named) match(index int, e *sheaf.Entry) {
	a := &n.found[index]
	a.Path, a.Input = strings.Clone(e.Path), n.inputs[e.Input].Name
	switch e.Kind {
	case sheaf.EntryFile:
		a.Size, a.MTime, a.Tag, a.Stamp, a.Version = e.Size, e.MTime, e.Tag, entryStamp(e), e.Version
	case sheaf.EntryDir:
		a.Dir, n.open = true, append(n.open, namedDir{a.Path + "/", index, NewTreeHash(a.Path)})
	default:
		a.problem = "is a " + e.Kind.String()
	}
}

func (n *Named) addToDir(dir namedDir, e *sheaf.Entry) {
	a := &n.found[dir.index]
	a.version.add(e, e.Path[len(a.Path):])
	if stamp := entryStamp(e); stamp != 0 {
		a.Stamp = combineStamps(a.Stamp, stamp, e.Path[len(a.Path):])
	}
	staysInside := e.Kind == sheaf.EntryDirLink && e.Link != "" && sheaf.PathWithin(path.Join(n.inputs[e.Input].Mount, e.Link), a.Path)
	if dir.hash.Add(e); e.Kind != sheaf.EntryFile && e.Kind != sheaf.EntryDir && !staysInside {
		a.problem = fmt.Sprintf("contains the %s %q", e.Kind, e.Path[len(dir.prefix):])
	}
}

func (n *Named) close(dir namedDir) {
	a := &n.found[dir.index]
	a.Tag, a.Size = dir.hash.Identity()
	a.Version = a.version.result()
}

// Atom returns the file or directory at a named path. Otherwise problem continues a sentence about the path.
func (n *Named) Atom(p string) (a Atom, problem string) {
	for _, dir := range n.open {
		n.close(dir)
	}
	n.open = nil
	index, isNamed := n.paths[p]
	if !isNamed || n.found == nil || n.found[index].Path == "" {
		return a, "does not exist"
	}
	return n.found[index].Atom, n.found[index].problem
}
