package mirror

import (
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// A database is consistent only together with its journals, so all come from one side.

// Family returns the paths of the database and the journals that a path may be one of. The database is first.
func Family(p string) []string {
	if database := sheaf.JournalOf(p); database != "" {
		p = database
	}
	family := []string{p}
	for _, suffix := range sheaf.JournalSuffixes {
		family = append(family, p+suffix)
	}
	return family
}

// isInUse reports whether the host's version of a path must not take its place: it or a file of its database is open for writing here,
// or the user has changed another file of that database.
func (s State) isInUse(p string) bool {
	family := Family(p)
	if s.Here[family[0]].Kind != File {
		family = []string{p}
	}
	for _, member := range family {
		here := s.Here[member]
		if here.Kind != File {
			continue
		}
		hasData := here.Size > 0 && !strings.HasSuffix(member, "-shm") // readers write that index too
		if member != p && hasData && here != s.Manifest[member].Here || s.IsOpen != nil && s.IsOpen(member) {
			return true
		}
	}
	return false
}

// isObsoleteJournal reports whether a path is the journal of a database that the host has changed.
func (s State) isObsoleteJournal(p string) bool {
	database := sheaf.JournalOf(p)
	return s.There[database].Kind == File && s.There[database] != s.Manifest[database].There
}

// Alters reports whether an edit changes what a run on the host may read. Even a new journal changes its database.
func (s State) Alters(a Action) bool {
	return a.Replaces() || s.There[sheaf.JournalOf(a.Path)].Kind == File
}

// IsBusyThere reports whether a run under way may lose data if a path is sent: the host has changed it or its database, or that has a
// journal there.
func (s State) IsBusyThere(p string) bool {
	family := Family(p)
	if s.There[family[0]].Kind != File {
		family = []string{p}
	}
	for i, member := range family {
		r, there := s.Manifest[member], s.There[member]
		if there.Kind == File && (i > 0 || there != r.There || r.Here.Kind == Stale) {
			return true
		}
	}
	return false
}
