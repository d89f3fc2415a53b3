package deps

import (
	"path"
	"slices"
)

// Name returns an entry of a listing. Its kind is stored in the Mode, where it takes no space. Before 0.6.0, that was always 0.
func Name(name string, kind Kind) Access { return Access{Path: name, Stamp: Stamp{Mode: Mode(kind)}} }

type listingKey struct {
	dir   string
	names SetID
}

// listingChanges has the names that a directory has gained or lost since it was listed, without outputs and ignored paths.
type listingChanges struct {
	items, others nameChanges
	appeared      wanted // of the others
}

// nameChanges keeps the first change of each class that the rules distinguish.
type nameChanges struct {
	first Difference
	gone  Difference            // or of another kind; not a module
	added map[string]Difference // by extension
}

// add adds a change. In a clone, a name that is gone counts like a new one: untracked files are missing there.
func (n *nameChanges) add(d Difference, mayBeClone bool) {
	if n.first.Cause == 0 {
		n.first, n.added = d, map[string]Difference{}
	}
	isLikeNew := d.Cause == Appeared || d.Cause == Gone && mayBeClone
	switch ext := path.Ext(d.Path); {
	case IsModule(d.Path):
	case !isLikeNew && n.gone.Cause == 0:
		n.gone = d
	case isLikeNew && n.added[ext].Cause == 0:
		n.added[ext] = d
	}
}

// find returns the first change that counts for a listing.
func (n *nameChanges) find(l Listing) Difference {
	if !l.Python {
		return n.first
	}
	for _, ext := range l.Extensions {
		if d, found := n.added[ext]; found {
			return d
		}
	}
	return n.gone
}

func (c *checker) compareListing(task Task, l Listing) Difference {
	if _, known := c.Sets[l.Names]; !known {
		return Difference{Cause: Incomplete}
	}
	if c.Accept || l.Optional && c.stamp(Access{Path: l.Dir}).Kind == Absent {
		return Difference{}
	}
	changes := c.listingChanges(l)
	if l.Python {
		if name := c.python.find(changes.appeared, task.Trace, c.Sets, task.Items); name != "" {
			return Difference{Path: name, Cause: Appeared}
		}
	}
	if IsPackageDir(l.Dir) { // installing any package changes it
		return Difference{}
	}
	if d := changes.others.find(l); d.Cause != 0 && !c.isProgramState(task, l.Dir) {
		return d
	}
	if d := changes.items.find(l); d.Cause != 0 && c.openedOtherItem(task, l.Dir) {
		return Difference{Path: d.Path, Cause: d.Cause} // the task is likely to open this one too
	}
	return Difference{}
}

// isProgramState reports whether a directory is hidden, and a task has created a file in it, as programs do with their logs.
func (c *checker) isProgramState(task Task, dir string) bool {
	return c.Scope.IsHidden(dir) && slices.ContainsFunc(task.Trace.Accesses, func(a Access) bool {
		return a.IsWritten() && a.Before.Kind == Absent && a.Stamp.Kind != Absent && path.Dir(a.Path) == dir
	})
}

func (c *checker) listingChanges(l Listing) *listingChanges {
	key := listingKey{l.Dir, l.Names}
	if changes := c.listings[key]; changes != nil {
		return changes
	}
	changes := &listingChanges{appeared: wanted{}}
	c.listings[key] = changes
	if !c.Scope.CountsListing(l.Dir) {
		return changes
	}
	now, known := c.names[l.Dir]
	if !known {
		now = c.files.Listing(l.Dir)
		c.names[l.Dir] = now
	}
	for before := c.Sets[l.Names]; len(before)+len(now) > 0; {
		switch {
		case len(now) == 0 || len(before) > 0 && before[0].Path < now[0].Path:
			c.addChange(changes, Difference{path.Join(l.Dir, before[0].Path), Gone})
			before = before[1:]
		case len(before) == 0 || now[0].Path < before[0].Path:
			c.addChange(changes, Difference{path.Join(l.Dir, now[0].Path), Appeared})
			now = now[1:]
		default:
			if !before[0].Stamp.Equal(now[0].Stamp) {
				c.addChange(changes, Difference{path.Join(l.Dir, now[0].Path), Modified})
			}
			before, now = before[1:], now[1:]
		}
	}
	return changes
}

func (c *checker) addChange(changes *listingChanges, d Difference) {
	mayBeClone := c.Contents != nil && c.Contents.IsPortable
	switch {
	case c.Writers.Has(d.Path), !c.Scope.Counts(d.Path, 0):
	case c.IsItem(d.Path):
		changes.items.add(d, mayBeClone)
	case isUnlisted(path.Base(d.Path)), d.Cause == Gone && c.Scope.isCache(d.Path):
	case d.Cause == Appeared && c.Scope.omits(d.Path, c.stamp(Access{Path: d.Path})):
	case d.Cause == Gone && c.stamp(Access{Path: d.Path}).Kind == Special: // the listings of 0.4.0 have pipes and sockets
	case !c.IsOutput(d.Path):
		if changes.others.add(d, mayBeClone); d.Cause == Appeared {
			changes.appeared.add(d.Path)
		}
	}
}

// openedOtherItem reports whether a task has opened an item in a directory that is not its own, or a file in such an item.
func (c *checker) openedOtherItem(task Task, dir string) bool {
	isOther := func(item string) bool { return !slices.Contains(task.Items, item) }
	for _, id := range task.Trace.Shared {
		key := listingKey{dir, id}
		if _, known := c.openedItems[key]; !known {
			c.openedItems[key] = c.findOpenedItems(c.Sets[id], dir)
		}
		if slices.ContainsFunc(c.openedItems[key], isOther) {
			return true
		}
	}
	return slices.ContainsFunc(c.findOpenedItems(task.Trace.Accesses, dir), isOther)
}

func (c *checker) findOpenedItems(list []Access, dir string) (items []string) {
	for _, a := range list {
		if a.Use&Opened == 0 {
			continue
		}
		name := a.Path
		for path.Dir(name) != dir && path.Dir(name) != name {
			name = path.Dir(name)
		}
		if path.Dir(name) == dir && c.IsItem(name) {
			items = append(items, name)
		}
	}
	return items
}
