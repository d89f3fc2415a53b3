package workspace

import (
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/sheaf"
)

// sqliteMagic begins a SQLite database.
const sqliteMagic = "SQLite format 3\x00"

// FindOpen returns the name of a file that the task has found in the tree and that is open for writing, or "". Data for it may still
// be in a buffer, so that [Tree.Collect] sees no change. After [Tree.Keep], calls but the first check only what was opened meanwhile.
func (t *Tree) FindOpen(hasWriter func(beneath.Entry) bool) string {
	defer t.root.Forget()
	w := t.watcher
	w.read()
	paths := slices.Collect(maps.Keys(t.own))
	if w.opened == nil || w.events == nil {
		paths = slices.AppendSeq(paths, maps.Keys(t.placed))
	} else {
		paths = slices.AppendSeq(paths, maps.Keys(w.opened))
	}
	slices.Sort(paths)
	for _, p := range paths {
		e, known := t.lookup(p)
		if o := t.template.entries[p]; known && e.kind() == unix.S_IFREG && (o == nil || !o.shared) && hasWriter(t.at(p)) &&
			!isDatabase(t.at(p)) && !t.isIdleJournal(p) && !t.wasOnlyRead(p) {
			return t.template.display(p)
		}
	}
	w.read()
	if w.opens { // without the events of this check
		w.opened = map[string]bool{}
	}
	return ""
}

// isIdleJournal reports whether p is the -shm or -wal file of a SQLite database whose -wal has and had no content. Readers create both,
// and keep them open for writing.
func (t *Tree) isIdleJournal(p string) bool {
	if !strings.HasSuffix(p, "-shm") && !strings.HasSuffix(p, "-wal") {
		return false
	}
	database := sheaf.JournalOf(p)
	if before, _ := t.lookup(database + "-wal"); before.size > 0 {
		return false
	}
	st, err := t.at(database + "-wal").Lstat()
	return err == nil && st.Size == 0 && isDatabase(t.at(database))
}

// isDatabase reports whether a file is a SQLite database. Programs that only read one open it for writing too, and a commit changes it.
func isDatabase(e beneath.Entry) bool {
	fd, err := e.Open(unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	header := make([]byte, len(sqliteMagic))
	_, err = unix.Read(fd, header)
	return err == nil && string(header) == sqliteMagic
}
