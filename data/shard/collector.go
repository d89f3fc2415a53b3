package shard

import (
	"fmt"
	"path"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// collector finds the atoms of one glob in a listing, and computes the identities of directory atoms.
type collector struct {
	rule    *Rule
	matcher *matcher
	put     func(*Atom) error // receives the atoms in order
	matched int64
	err     error

	// queue holds the matched atoms from the first incomplete directory on, in order. open lists the incomplete
	// directories; the one whose content comes next is last. The content of "a" comes after the siblings "a-b" and
	// "a.txt".
	queue      []Atom
	first      int // sequence number of queue[0]
	open       []openDir
	freeHashes []*TreeHash

	diag diagnostics
}

func newCollector(r *Rule, to atomSink) *collector {
	return &collector{rule: r, matcher: newMatcher(r), put: to.put, diag: diagnostics{rule: r}}
}

// atomSink receives atoms in order of their paths.
type atomSink interface{ put(*Atom) error }

// matchRoot matches the root of the tree, which listings do not contain.
func (c *collector) matchRoot() {
	if c.rule.base != "/" || !c.rule.glob.IsRoot() {
		return
	}
	root := sheaf.Entry{Path: "/", Kind: sheaf.EntryDir, Input: -1}
	if len(c.rule.inputs) == 1 {
		root.Input = 0
	}
	c.match(&root, false)
}

// coversInput reports whether an entry belongs to the collector's input, if it has one.
func (c *collector) coversInput(e *sheaf.Entry) bool {
	return c.rule.onlyInput == everyInput || e.Input == c.rule.onlyInput
}

// openDir is a directory atom whose content is still being listed.
type openDir struct {
	path    string
	seq     int // of its atom
	hash    *TreeHash
	version dirVersion
}

// add processes the next entry.
func (c *collector) add(e *sheaf.Entry) error {
	c.diag.recordListed(e)
	for len(c.open) > 0 {
		dir := c.open[len(c.open)-1].path
		if strings.HasPrefix(e.Path, dir) && (dir == "/" || e.Path[len(dir)] == '/') {
			c.addToOpenDir(e)
			return c.err
		}
		if strings.HasPrefix(e.Path, dir) && e.Path[len(dir)] < '/' {
			break // a sibling that sorts before the directory's content
		}
		c.close()
	}
	if matched, nfc := c.matcher.match(e.Path); matched {
		c.match(e, nfc)
	} else if isUnfollowedLink(e.Kind) && c.rule.Descend(e.Path) {
		c.skipLink(e)
	} else if c.rule.SkipsAsHidden(e.Path, e.Kind == sheaf.EntryDir) {
		c.diag.skipped.add(e.Path)
	}
	if len(c.open) == 0 {
		c.flush()
	}
	return c.err
}

// addToOpenDir processes an entry in the innermost open directory.
func (c *collector) addToOpenDir(e *sheaf.Entry) {
	dir := &c.open[len(c.open)-1]
	dir.version.add(e, e.Path[len(dir.path):])
	if stamp := entryStamp(e); stamp != 0 {
		a := &c.queue[dir.seq-c.first]
		a.Stamp = combineStamps(a.Stamp, stamp, e.Path[len(dir.path):])
	}
	switch e.Kind {
	case sheaf.EntryFile, sheaf.EntryDir:
		dir.hash.Add(e)
		c.diag.recordUsed(e)
		if matched, _ := c.matcher.match(e.Path); matched && c.acceptsKind(e.Kind) {
			c.diag.recordNested(e.Path, dir.path)
		}
	case sheaf.EntryDirLink: // staging keeps it if its target is in the same atom
		switch target := path.Join(c.rule.inputs[e.Input].Mount, e.Link); {
		case e.Link != "" && sheaf.PathWithin(target, dir.path):
		case sheaf.PathWithin(e.Path, target): // its own ancestor; without Link, see skipLink
			c.diag.secondNames.add(e.Path)
		default:
			c.err = c.rule.linkError(e)
		}
	default:
		c.err = c.rule.badEntryError(e, dir.path)
	}
}

// isUnfollowedLink reports whether a listing leaves out what is behind entries of a kind.
func isUnfollowedLink(kind sheaf.EntryKind) bool {
	return kind == sheaf.EntryDirLink || kind == sheaf.EntryEscape || kind == sheaf.EntryDangling
}

// acceptsKind reports whether entries of a kind can be atoms.
func (c *collector) acceptsKind(kind sheaf.EntryKind) bool {
	switch kind {
	case sheaf.EntryDir:
		return c.rule.dirs
	case sheaf.EntryFile:
		return c.rule.files
	}
	return false
}

// match processes a matched entry outside all other atoms.
func (c *collector) match(e *sheaf.Entry, nfc bool) {
	switch {
	case e.Kind == sheaf.EntryDirLink, isUnfollowedLink(e.Kind) && !c.rule.files: // its target may be a directory
		c.skipLink(e)
		return
	case e.Kind == sheaf.EntryDir && !c.rule.dirs:
		c.diag.otherKind.add(e.Path)
		return
	case e.Kind != sheaf.EntryDir && !c.rule.files:
		c.diag.otherKind.add(e.Path)
		return
	case e.Kind != sheaf.EntryFile && e.Kind != sheaf.EntryDir:
		c.err = c.rule.badEntryError(e, "")
		return
	}
	if nfc {
		c.diag.normalized.add(e.Path)
	}
	a := Atom{Path: e.Path, Input: c.rule.inputName(e.Input), Dir: e.Kind == sheaf.EntryDir}
	if a.Dir {
		c.open = append(c.open, openDir{path: e.Path, seq: c.first + len(c.queue), hash: c.newHash(e.Path)})
	} else {
		a.Size, a.MTime, a.Tag, a.Stamp, a.Version = e.Size, e.MTime, e.Tag, entryStamp(e), e.Version
		c.diag.recordUsed(e)
	}
	if !a.Dir && isAppleDouble(e.Path) {
		c.diag.macOS.add(e.Path)
	}
	c.matched++
	c.queue = append(c.queue, a)
}

func (c *collector) newHash(dir string) *TreeHash {
	n := len(c.freeHashes)
	if n == 0 {
		return NewTreeHash(dir)
	}
	h := c.freeHashes[n-1]
	c.freeHashes = c.freeHashes[:n-1]
	h.reset(dir)
	return h
}

// close completes the innermost open directory.
func (c *collector) close() {
	dir := c.open[len(c.open)-1]
	c.open = c.open[:len(c.open)-1]
	a := &c.queue[dir.seq-c.first]
	a.Tag, a.Size = dir.hash.Identity()
	a.Version = dir.version.result()
	c.freeHashes = append(c.freeHashes, dir.hash)
	if len(c.open) == 0 {
		c.flush()
	}
}

// flush emits the queue. No directory may be open.
func (c *collector) flush() {
	for i := range c.queue {
		if c.err == nil {
			c.err = c.put(&c.queue[i])
		}
	}
	c.first += len(c.queue)
	clear(c.queue)
	c.queue = c.queue[:0]
}

// finish completes all open directories.
func (c *collector) finish() error {
	for c.err == nil && len(c.open) > 0 {
		c.close()
	}
	return c.err
}

// badEntryError returns the error for a matched entry that tasks cannot read.
func (r *Rule) badEntryError(e *sheaf.Entry, dir string) error {
	msg, hint := fmt.Sprintf("%q is a %s", e.Path, e.Kind), "write a glob that does not match it, or remove it"
	if dir != "" {
		msg, hint = msg+fmt.Sprintf(", and goes with the matched directory %q", dir),
			"remove it, or match files instead of directories, with a glob that excludes it"
	}
	if e.Kind == sheaf.EntryEscape {
		hint = sheaf.EscapeHint + "; or " + hint
	}
	return sheaf.Invalid.New(msg).WithField(r.field + ".glob").WithHint(hint)
}
