package trace

import "github.com/sheaf-run/agent/userfiles/deps"

// contentUse follows what a task does with the content that a file had before it. The order matters: a task that reads what it has
// itself written has used nothing.
type contentUse struct {
	taken     bool       // it has opened the file read-only, or has renamed it
	updated   bool       // it has opened the file to read and write
	truncated bool       // that has discarded the content
	discarded bool       // the path no longer has that content
	digest    deps.Stamp // from before the first write, if the content may outlast that
}

// noteContentUse notes a call on a path, before the kernel makes it.
func (r *recorder) noteContentUse(path string, e *entry, use deps.Use) {
	const readsAndWrites = deps.Opened | deps.Updated
	c := &e.content
	if c.discarded || !e.first.Kind.IsFile() && e.first.Kind != deps.Link {
		return
	}
	if use&deps.MayWrite == 0 {
		c.taken = c.taken || use&deps.Opened != 0
		return
	}
	if c.taken || use&deps.Updated != 0 {
		r.digestContent(path, e)
	}
	c.updated = c.updated || use&readsAndWrites == readsAndWrites
	c.discarded, c.truncated = use&discards != 0, use&deps.Truncated != 0
}

func (r *recorder) digestContent(path string, e *entry) {
	if e.content.digest.Kind == deps.Absent && e.use&deps.Appended == 0 {
		e.content.digest = r.stamp(path, deps.AsOutput)
	}
}

// noteMove notes that a file is renamed by the call that note records. It is read only if it may come back from its destination.
func (r *recorder) noteMove(from, to string, note func()) {
	wasDiscarded := r.entries[from] != nil && r.entries[from].content.discarded
	note()
	e := r.entries[from]
	if wasDiscarded || e == nil || !e.first.Kind.IsFile() {
		return
	}
	e.content.taken = true
	if r.scope.Counts(to, 0) {
		r.digestContent(from, e)
	}
}

// describeContent adds Used and Intact to the access of a path that has changed.
func (r *recorder) describeContent(path string, e *entry, a deps.Access) deps.Access {
	c := e.content
	if !c.taken && !c.updated && c.digest.Kind == deps.Absent {
		return a
	}
	isLeft := a.Stamp.Kind.IsFile() && !r.isEmpty(path)
	if e.first.Kind == deps.Link && !isLeft { // a link has content only if an edited file takes its place, as with sed -i
		return a
	}
	if c.taken || c.updated && !(c.truncated && isLeft) { // HDF5 opens a file in that way just before it overwrites it
		a.Use, a.Before = a.Use|deps.Used, e.beforeWrite
	}
	if c.digest.Kind == deps.File && a.Stamp.Kind == deps.File && c.digest.Content == a.Stamp.Content {
		a.Use |= deps.Intact
	}
	return a
}
