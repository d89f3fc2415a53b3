package trace

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// maxPatterns bounds the patterns that a worker's memory tells apart, and for how many calls one may go unused. The files of others
	// become common. Most of those have an item's value in their names only by chance.
	maxPatterns = 64
	// maxListedNames bounds the patterns of listed files that keep their names too. Many such names are unique, so they have a bound of
	// their own.
	maxListedNames = 64
	// maxPatternFiles and maxPatternListings bound what is kept of a pattern. A call that would inherit more has a gap.
	maxPatternFiles, maxPatternListings = 20_000, 256
)

// layers is a growing list of inputs. It is a few sets, each smaller than the one before, so that a call costs only its own paths.
type layers struct {
	kept    map[string]deps.Access // the latest of each path
	pending []deps.Access          // in no set yet
	sets    []*set
}

func (l *layers) add(a deps.Access) {
	if l.kept == nil {
		l.kept = map[string]deps.Access{}
	}
	if old, known := l.kept[a.Path]; !known || a.Use&^old.Use != 0 || !old.Stamp.Equal(a.Stamp) {
		a.Use |= old.Use
		l.kept[a.Path], l.pending = a, append(l.pending, a)
	}
}

// flush returns sets that have all inputs.
func (l *layers) flush() []*set {
	if len(l.pending) == 0 {
		return l.sets
	}
	n := len(l.sets)
	for ; n > 0 && len(l.sets[n-1].files) <= len(l.pending); n-- {
		l.pending = append(l.pending, l.sets[n-1].files...)
	}
	deps.SortAccesses(l.pending)
	l.sets, l.pending = append(l.sets[:n], newSet(l.pending)), nil
	return l.sets
}

// memory has what a worker has read so far, and may have kept. A call inherits all of that, except for the files with a pattern that it
// uses itself, and that are named after other items.
type memory struct {
	common      layers
	patterns    map[pattern]*patternFiles
	listedNames int             // how many of those have both fields
	used        map[string]bool // the fields of the present call's patterns
	byValue     valueIndex
	count       int    // of the calls so far
	calls       []part // of the present request
}

// fileGroup has inputs that a call inherits together.
type fileGroup struct {
	layers
	listings map[string]*listing
	overflow bool // some are not kept
}

// patternFiles has what calls have read with one pattern.
type patternFiles struct {
	fileGroup
	lastCall int
}

// namedFile is a path that is named after an item.
type namedFile struct {
	deps.Access
	absolute string
	match
}

func newMemory() *memory {
	return &memory{patterns: map[pattern]*patternFiles{}, used: map[string]bool{}}
}

func (m *memory) beginCall() {
	m.count++
	m.used = map[string]bool{}
}

// use notes that the present call uses a pattern with its own item. It returns the pattern under which its files are kept.
func (m *memory) use(p pattern) pattern {
	m.used[p.name] = true
	if p.listed != "" {
		m.used[p.listed] = true
	}
	switch {
	case m.patterns[p] != nil || !p.hasBoth():
	case m.listedNames < maxListedNames:
		m.listedNames++
	default:
		p.name = ""
	}
	if m.patterns[p] == nil {
		m.patterns[p] = &patternFiles{}
	}
	return p
}

func (m *memory) isUsed(p pattern) bool { return m.used[p.name] || m.used[p.listed] }

// addNamed notes a file of the present call, and remembers it if it is an input.
func (m *memory) addNamed(file namedFile) {
	file.pattern = m.use(file.pattern)
	switch f := m.patterns[file.pattern]; {
	case file.IsWritten():
		return
	case len(f.kept) < maxPatternFiles:
		f.add(file.Access)
	default:
		f.overflow = true
	}
	m.byValue.addFile(file)
}

// addListing remembers a listing of the present call.
func (m *memory) addListing(found match, dir string, l *listing) {
	m.byValue.addListing(found.values, dir, l)
	switch f := m.patterns[m.use(found.pattern)]; {
	case f.listings == nil:
		f.listings = map[string]*listing{dir: l}
	case len(f.listings) < maxPatternListings:
		f.listings[dir] = l
	default:
		f.overflow = true
	}
}

// evict makes the files of rare patterns common. It adds their listings to those that all calls inherit.
func (m *memory) evict(listings map[string]*listing) {
	isFull := len(m.patterns)-m.listedNames > maxPatterns
	for p, f := range m.patterns {
		if m.isUsed(p) {
			f.lastCall = m.count
		}
		if idle := m.count - f.lastCall; f.overflow || idle == 0 || idle < maxPatterns && !isFull {
			continue
		}
		for _, s := range f.flush() {
			for _, a := range s.files {
				m.common.add(a)
			}
		}
		maps.Copy(listings, f.listings)
		delete(m.patterns, p)
		if p.hasBoth() {
			m.listedNames--
		}
	}
}

// unused returns the files of the patterns that the present call does not use, in a fixed order.
func (m *memory) unused() (list []*patternFiles) {
	order := func(a, b pattern) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.listed, b.listed)) }
	for _, p := range slices.SortedFunc(maps.Keys(m.patterns), order) {
		if !m.isUsed(p) {
			list = append(list, m.patterns[p])
		}
	}
	return list
}
