package uptodate

import (
	"maps"
	"os"
	"path"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Tasks that work on copies see the files as they were at the submission, and change only those that they return. Their traces only
// select paths. An absolute one stands for the user's file at that path, which the node may share or lack.

// maxLinks is the number of links after which Linux gives up on a path.
const maxLinks = 40

// copies translates what tasks have done to their copies into the user's files.
type copies struct {
	run       *run
	returned  map[uint64]bool // hashes of the resolved paths that tasks have returned
	returning []string        // those since the last success
}

func (c *copies) noteReturn(name string) {
	name = c.run.paths.Resolve(name)
	c.returned[xxh3.HashString(name)] = true
	c.returning = append(c.returning, name)
}

// isReturned reports whether a task of this run has returned a file, or the target of its link.
func (c *copies) isReturned(name string) bool {
	return c.returned[xxh3.HashString(c.run.paths.Resolve(name))] || c.returned[xxh3.HashString(c.run.paths.ResolveDir(name))]
}

// hasUserChange reports whether the user has changed one of some files during this run on copies.
func (c *copies) hasUserChange(files []stamp.File) bool {
	return c.run.plan.OnCopies && slices.ContainsFunc(files, func(f stamp.File) bool {
		if f.Changed <= c.run.started || c.isReturned(f.Path) {
			return false
		}
		return c.run.paths.Scope.Counts(c.run.paths.Resolve(f.Path), 0) && runpath.IsInput(f.Path)
	})
}

// submittedAccesses returns an access to a copy as accesses to the user's file, and to the links that lead there.
func (c *copies) submittedAccesses(a deps.Access) (list []deps.Access) {
	if a.IsTemporary() { // nothing has come back
		return nil
	}
	isOutput := a.IsWritten() && a.Stamp.Kind != deps.Absent // deletions do not come back either
	onNode := a.Stamp
	if a.Use&deps.Truncated != 0 { // each task has truncated its own copy, which then replaces the user's file
		a.Use = a.Use&^deps.Truncated | deps.Replaced
	}
	if !isOutput {
		a.Use, a.Before = a.Use&(deps.Opened|deps.InEnvironment), deps.Stamp{}
	}
	if path.IsAbs(a.Path) && !isOutput {
		onNode = deps.Stamp{} // that the node has a file says nothing about this machine
	}
	name := c.run.paths.Resolve(a.Path)
	if name != a.Path && !isOutput { // a link above it may get another target
		list = append(list, deps.Access{Path: a.Path, Use: a.Use, Stamp: c.submittedStamp(a.Path, a.Use, onNode)})
	}
	for range maxLinks {
		target, err := os.Readlink(name)
		isLast := err != nil || (isOutput && onNode.Kind == deps.Link)
		if a.Path = name; isOutput {
			a.Stamp = outputStamp(name)
		} else {
			a.Stamp = c.submittedStamp(name, a.Use, onNode)
		}
		if isLast {
			return append(list, a)
		}
		list = append(list, deps.Access{Path: name, Use: a.Use & deps.Opened, Stamp: a.Stamp})
		if !path.IsAbs(target) {
			target = path.Dir(name) + "/" + target
		}
		name = c.run.paths.Resolve(target)
	}
	return list
}

// outputStamp returns the state of a file whose writer has just finished.
func outputStamp(name string) deps.Stamp {
	return deps.Disk{IsWritten: true, Contents: stamp.Contents()}.Take(name, deps.AsOutput, deps.Stamp{})
}

// submittedStamp returns the state of the user's file at the submission. onNode is that of its copy.
func (c *copies) submittedStamp(name string, use deps.Use, onNode deps.Stamp) deps.Stamp {
	now := stamp.Disk().Take(name, deps.InputMethod(use), deps.Stamp{})
	wasDeleted := now.Kind == deps.Absent && onNode.Kind.IsFile()
	if wasDeleted || (now.Kind != deps.Dir && c.changedSinceStart(name)) {
		return deps.Stamp{Kind: deps.Unknown}
	}
	return now
}

func (c *copies) changedSinceStart(name string) bool {
	info, err := netfs.Lstat(name)
	return err == nil && deps.ChangeTime(info) > c.run.started
}

// submittedNames returns the names in the user's directory at the submission. seen has those that a task has found in its copy.
func (c *copies) submittedNames(dir string, seen []deps.Access) []deps.Access {
	if path.IsAbs(dir) {
		seen = nil
	}
	var names []deps.Access
	for _, a := range seen {
		names = append(names, deps.Access{Path: a.Path}) // a link may have arrived as a copy
	}
	for _, a := range (deps.Disk{}).Listing(dir) {
		entry := path.Join(dir, a.Path)
		if i, found := deps.SearchAccesses(seen, a.Path); found {
			names[i] = a
		} else if runpath.IsDir(entry) || !c.changedSinceStart(entry) {
			names = append(names, a)
		}
	}
	deps.SortAccesses(names)
	return names
}

// addReturned adds the files that have come back since the last success as outputs, other than those of {out}. It sorts the list, and
// leaves each path once.
func (c *copies) addReturned(list []deps.Access, outputs []string) []deps.Access {
	byPath := map[string]deps.Access{}
	for _, a := range list {
		if !byPath[a.Path].IsWritten() {
			byPath[a.Path] = a
		}
	}
	for _, name := range c.returning {
		if a := byPath[name]; !a.IsWritten() {
			byPath[name] = deps.Written(name, outputStamp(name))
		}
	}
	for _, name := range outputs {
		delete(byPath, c.run.paths.Resolve(c.run.paths.OutputPath(name)))
	}
	c.returning = nil
	list = slices.Collect(maps.Values(byPath))
	deps.SortAccesses(list)
	return list
}
