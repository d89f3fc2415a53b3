package trace

import (
	"maps"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxCalls bounds the calls of one request.
const maxCalls = 1 << 20

// handleMark reports whether a probed path is deps.StartMark or begins with deps.CallMark. After the latter, it records the next call.
func (r *recorder) handleMark(path string) bool {
	if path == deps.StartMark {
		for _, e := range r.entries {
			e.atStart = true
		}
		return true
	}
	values, isMark := strings.CutPrefix(path, deps.CallMark)
	if isMark && (r.memory == nil || len(r.memory.calls) < maxCalls) {
		items := strings.Split(values, "/")
		for i, item := range items {
			items[i] = strings.ReplaceAll(item, deps.MarkSlash, "/")
		}
		call := r.cut(r.collectFacts(), items, true)
		r.memory.calls = append(r.memory.calls, call)
	}
	return isMark
}

// cut ends a worker's request or call, and prepares the recorder for the next one. Without isCall, it is what follows the last call.
func (r *recorder) cut(accesses map[string]deps.Access, items []string, isCall bool) part {
	isFirst := r.memory == nil
	var open map[string]bool
	if isFirst {
		open, r.memory = r.openFiles(), newMemory()
	}
	m, values := r.memory, newItemValues(items)
	if isCall {
		m.beginCall()
	}
	p, earlier, listings := part{gap: r.gap, minor: r.minorGap}, []namedFile{}, map[string]*listing{}
	for _, f := range m.byValue.recall(values) {
		earlier, p.sets = append(earlier, f.single...), append(p.sets, f.flush()...)
		maps.Copy(listings, f.listings)
		if f.overflow {
			p.noteOverflow()
		}
	}
	watched := map[string]*entry{}
	for path, a := range accesses {
		e, found := r.entries[path], match{}
		if !e.atStart && !e.untouched {
			found = r.findValues(values, path, listedKind(a))
		}
		isNamed := found.pattern.name != ""
		// What the worker has made for itself is no output of an item.
		if a.IsWritten() && a.Use&deps.Appended == 0 && !isNamed && (e.atStart || open[path]) {
			a.Use |= deps.Resident
		}
		switch {
		case isNamed:
			p.accesses = append(p.accesses, a)
			m.addNamed(namedFile{a, path, found})
		case a.IsWritten():
			p.accesses = append(p.accesses, a)
		case !e.untouched:
			m.common.add(a)
		}
		// A worker in place may keep a log or a database open from its start. After a second request has written it, it is shared.
		mayStayOpen := isFirst && e.mayWrite() && a.Stamp.Kind.IsFile() && !isNamed && r.kind != OnCopies
		if mayStayOpen || e.watched && !a.IsWritten() {
			now := r.attributes(path)
			watched[path] = &entry{use: deps.Updated | e.use&deps.Appended, first: a.Stamp, beforeWrite: now,
				watched: true, untouched: true}
		}
	}
	for _, file := range earlier {
		now, isUsed := accesses[file.absolute]
		if isUsed && (now.IsWritten() || file.Use&^now.Use == 0 && now.Stamp.Equal(file.Stamp)) {
			continue
		}
		if m.byValue.addFile(file); m.isUsed(file.pattern) { // otherwise the call inherits it with its pattern
			p.accesses = append(p.accesses, file.Access)
		}
	}
	r.inherit(&p, listings, values, isCall)
	r.reset(watched)
	return p
}

// inherit adds the listings and the sets to the part of a call. listings has the earlier ones that are named after its values.
func (r *recorder) inherit(p *part, listings map[string]*listing, values itemValues, isCall bool) {
	m := r.memory
	r.noteExtensions()
	named := map[string]bool{}
	for dir, l := range r.listings {
		if l.isOld {
			continue
		}
		if found := r.findValues(values, dir, "/"); found.pattern.name != "" {
			listings[dir], named[dir] = l, true
			m.addListing(found, dir, l)
		}
	}
	maps.DeleteFunc(r.listings, func(dir string, l *listing) bool {
		l.isOld = true
		return named[dir]
	})
	m.evict(r.listings)
	maps.Copy(listings, r.listings)
	p.sets = append(p.sets, m.common.flush()...)
	for _, f := range m.unused() {
		switch {
		case !isCall:
		case !f.overflow:
			p.sets = append(p.sets, f.flush()...)
			maps.Copy(listings, f.listings)
		default:
			p.noteOverflow()
		}
	}
	p.listings = r.describeListings(listings)
}

// noteOverflow gives a call a gap, because it would inherit files that are not kept.
func (p *part) noteOverflow() {
	if p.gap == "" {
		p.gap, p.minor = "its worker may have kept the files of too many other items", true
	}
}

// listedKind returns which entries of listed directories may stand in for an access, or "" if none does. A call that only probes or
// writes a file of some extension may still use the one that its worker has read for another item.
func listedKind(a deps.Access) string {
	switch {
	case a.IsWritten() || a.Stamp.Kind == deps.Absent:
		return ""
	case a.Stamp.Kind == deps.Dir:
		return "/"
	case a.Use&deps.Opened == 0:
		return "/probed"
	}
	return "/read"
}

// findValues returns how a path is named after some items. If the call has found it by listing a directory with such a name, it also
// stands in for all files with its extension and its [listedKind] in such directories. That does not hold for a file that is named
// after a further value: other items may share its directory, and use what the worker has kept of it.
func (r *recorder) findValues(values itemValues, path, kind string) match {
	found, below := r.findInName(values, path), ""
	if found.pattern.name == "" || kind == "" {
		return found
	}
	for dir := filepath.Dir(path); dir != "/" && r.listings[dir] != nil && !r.listings[dir].isOld; dir = filepath.Dir(dir) {
		inDir := r.findInName(values, dir)
		if inDir.pattern.name == "" || found.hasValuesBeyond(inDir) {
			break
		}
		below += "/*"
		found.pattern.listed = inDir.pattern.name + below + wordExtension(path) + kind
	}
	return found
}

// wordExtension returns the extension of a path, unless that is a number.
func wordExtension(path string) string {
	if extension := filepath.Ext(path); strings.ContainsFunc(extension, unicode.IsLetter) {
		return extension
	}
	return ""
}

// findInName searches a path for the values of some items. The name of the working directory does not count.
func (r *recorder) findInName(values itemValues, path string) match {
	switch {
	case len(values.all) == 0:
		return match{}
	case subpath.Within(path, r.scope.Dir):
		return values.find(path, len(r.scope.Dir))
	}
	return values.find(path, 0)
}
