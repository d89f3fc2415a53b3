package mirror

import (
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/sheaf/toolpath"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// Class says in which directions a path travels.
type Class uint8

// The classes of paths.
const (
	Travels Class = iota
	// OnlySent are ignored paths that -with names, and ignore files: the host must not choose what it gets.
	OnlySent
	Stays
	// OnlyFetched are the files that runs have set aside, because the mirror is no backup. So are the names of swap files, which
	// an output may have too.
	OnlyFetched
)

// Rules are those of the user's machine. Both sides apply them.
type Rules struct {
	Ignores *ignore.List
	With    []string
	Listed  []string // the secrets that .sheafignore has as !PATH
	// Out is the directory of -o, or "" if that is the top or none. All that tasks write there returns, whatever its name.
	Out string
}

// Returns reports whether a file travels in both directions.
func (r Rules) Returns(root, p string) bool { return newClassifier(root, r).class(p, false) == Travels }

// classifier applies rules to the paths of one side.
type classifier struct {
	root    string
	ignores *ignore.List
	out     string
	with    map[string]bool // false for the directories above such paths
	listed  map[string]bool // likewise
	dirs    map[string]Class
}

func newClassifier(root string, rules Rules) *classifier {
	c := &classifier{root: root, ignores: rules.Ignores, out: rules.Out, with: map[string]bool{}, listed: map[string]bool{},
		dirs: map[string]Class{"": Travels}}
	if c.ignores == nil {
		c.ignores = new(ignore.List)
	}
	for _, p := range rules.With {
		addWithParents(c.with, p)
	}
	for _, p := range rules.Listed {
		addWithParents(c.listed, p)
	}
	return c
}

func addWithParents(paths map[string]bool, p string) {
	for dir := parent(p); dir != "" && !paths[dir]; dir = parent(dir) {
		paths[dir] = false
	}
	paths[p] = true
}

// class returns the class of a path, which need not exist on this side.
func (c *classifier) class(p string, isDir bool) Class {
	if !isDir {
		return c.classify(p, false)
	}
	class, known := c.dirs[p]
	if !known {
		class = c.classify(p, true)
		c.dirs[p] = class
	}
	return class
}

func (c *classifier) classify(p string, isDir bool) Class {
	above := c.class(parent(p), true)
	name := strings.ToLower(path.Base(p)) // the file system may ignore case
	_, leadsToWith := c.with[p]
	isListed, leadsToListed := c.listed[p]
	isSecret := ignore.HasSecretName(name) && !isListed
	switch {
	case above == Travels && isDir && workdir.IsAside(name):
		return OnlyFetched
	case above == Stays, strings.HasPrefix(name, workdir.ReservedPrefix) && name != workdir.StateDir:
		return Stays
	case leadsToListed && (isSecret || above == OnlySent) && !c.ignores.Matches(p, isDir): // nothing else travels there
		return OnlySent
	case ignore.HasToolName(name), isSecret, isDir && ignore.IsToolDir(filepath.Join(c.root, p)):
		switch {
		case leadsToWith:
			return OnlySent
		case p == c.out && above == Travels && !c.ignores.Matches(p, isDir):
			return Travels
		case c.isOutput(p, name) && above != OnlySent && !c.ignores.Matches(p, isDir):
			return OnlyFetched
		}
		return Stays
	case above == OnlyFetched && name != ignore.OwnFile && !c.ignores.Matches(p, isDir):
		return OnlyFetched
	case above == OnlyFetched:
		return Stays
	case above == OnlySent, c.ignores.Matches(p, isDir):
		if !leadsToWith && !c.isBelowWith(p) {
			return Stays
		}
		return OnlySent
	case name == ignore.OwnFile:
		return OnlySent
	case !isDir && !leadsToWith && deps.IsNoise(path.Base(p)):
		return OnlyFetched
	}
	return Travels
}

// isOutput reports whether a path is below -o. If that is a repository of the user, the host must not write its hooks.
func (c *classifier) isOutput(p, name string) bool {
	return c.out != "" && IsWithin(p, c.out) && (parent(p) != c.out || !toolpath.VersionControl.Has(name))
}

func (c *classifier) isBelowWith(p string) bool {
	for p != "" {
		if p = parent(p); c.with[p] {
			return true
		}
	}
	return false
}
