package deliver

import (
	"cmp"
	"io"
	"io/fs"
	"iter"
	"slices"

	"github.com/sheaf-run/agent/internal/dbfile"
	"github.com/sheaf-run/agent/sheaf"
)

// A database applies whatever journal has its name. So the files of one move together, in an order that never pairs two versions.

// minPageBytes divides the size of every database.
const minPageBytes = 512

// Groups returns items in their order, except that those named like a journal of another item follow that in its group. name may return "".
func Groups[T any](items []T, name func(T) string) iter.Seq[[]T] {
	journals := map[string][]T{}
	for _, item := range items {
		if database := databaseOf(name(item)); database != "" {
			journals[database] = append(journals[database], item)
		}
	}
	isListed := map[string]bool{}
	for _, item := range items {
		if journals[name(item)] != nil {
			isListed[name(item)] = true
		}
	}
	return func(yield func([]T) bool) {
		for _, item := range items {
			if !isListed[databaseOf(name(item))] && !yield(append([]T{item}, journals[name(item)]...)) {
				return
			}
		}
	}
}

func groupChanges(changes []Change) iter.Seq[[]Change] {
	return Groups(changes, func(c Change) string { return c.Name })
}

// databaseOf is [sheaf.JournalOf], except that a journal has no journals.
func databaseOf(name string) string {
	if database := sheaf.JournalOf(name); sheaf.JournalOf(database) == "" {
		return database
	}
	return ""
}

// plan judges a group. If that is a database, it adds steps which keep the journals that the caller has not mentioned.
func (d *Dir) plan(group []Change) (steps []*step, isDatabase bool, err error) {
	for _, c := range group {
		s, err := d.judge(c)
		if err != nil {
			return nil, false, err
		}
		steps = append(steps, s)
	}
	first := steps[0]
	if first.isDone || len(group) == 1 && !d.HasJournal(first.Name, first.old) {
		return steps, false, nil
	}
	mayBeAside := len(group) > 1 && first.Seen != nil && first.old == nil // by an interrupted call
	if !mayBeAside && !d.IsDatabase(first.path) && !d.IsDatabase(first.Staged) {
		return steps, false, nil
	}
	for _, suffix := range sheaf.JournalSuffixes {
		name := first.Name + suffix
		if slices.ContainsFunc(group, func(c Change) bool { return c.Name == name }) {
			continue
		}
		info, err := lstat(d.fsys, d.path(name))
		if err != nil {
			return nil, false, err
		}
		if info != nil && info.Mode().IsRegular() {
			steps = append(steps, &step{Change: Change{Name: name, Keep: Database}, path: d.path(name), old: info,
				conflict: d.findWriter(name, info)})
		}
	}
	return steps, true, nil
}

// HasOtherJournals reports whether changes are those of a database, and leave out one of its journals that has data.
func (d *Dir) HasOtherJournals(group ...Change) bool {
	steps, _, err := d.plan(group)
	return err != nil || slices.ContainsFunc(steps[len(group):], func(s *step) bool {
		hadData, _ := d.hasData(s)
		return hadData
	})
}

// HasJournal reports whether a neighbour of a file may be named like its journal. info describes the file, and may be nil.
//
// A listing of the directory answers that for all its files. Only those with the size of a database are worth four more requests.
func (d *Dir) HasJournal(name string, info fs.FileInfo) bool {
	path := d.path(name)
	if info != nil && info.Mode().IsRegular() && info.Size() > 0 && info.Size()%minPageBytes == 0 {
		return slices.ContainsFunc(sheaf.JournalSuffixes, func(suffix string) bool {
			info, err := lstat(d.fsys, path+suffix)
			return info != nil || err != nil
		})
	}
	dir := parent(path)
	d.mu.Lock()
	defer d.mu.Unlock()
	found, isListed := d.journals[dir]
	if !isListed {
		names, err := readNames(d.fsys, dir, func(name string) bool { return databaseOf(name) != "" })
		if err != nil {
			return true
		}
		if len(names) > 0 {
			found = map[string]bool{}
		}
		for _, journal := range names {
			found[databaseOf(journal)] = true
		}
		d.journals[dir] = found
	}
	return found[base(path)]
}

// IsDatabase reports whether a path in the FS may be that of a database.
func (d *Dir) IsDatabase(path string) bool { return path != "" && d.test(path, dbfile.IsDatabase) }

// hasData reports whether the journal of a step may have data, before or after it.
func (d *Dir) hasData(s *step) (before, after bool) {
	test := func(content io.Reader) (bool, error) { return dbfile.HasData(s.Name, content) }
	return s.old != nil && d.test(s.path, test), s.Staged != "" && d.test(s.Staged, test)
}

// test applies a test to a regular file. One that cannot be read passes.
func (d *Dir) test(path string, test func(io.Reader) (bool, error)) bool {
	if info, err := lstat(d.fsys, path); info == nil || !info.Mode().IsRegular() {
		return err != nil
	}
	f, err := open(d.fsys, path)
	if err != nil {
		return true
	}
	defer f.Close()
	passes, err := test(f)
	return passes || err != nil
}

// replaceDatabase moves the old database and then its journals out of the way, and brings in the new journals before their database.
func (d *Dir) replaceDatabase(database *step, journals []*step) error {
	var why Reason
	var old []*step
	if database.old != nil {
		why, old = database.Keep, []*step{database}
	}
	anyData := false
	for _, s := range journals {
		hadData, getsData := d.hasData(s)
		anyData = anyData || hadData || getsData
		switch {
		case hadData && (why != "" || s.Keep != "" || database.old == nil):
			why = Database
		case s.isOpen():
			why = cmp.Or(why, Open)
		case s.old != nil && s.Keep != Database && (database.old == nil || !s.old.Mode().IsRegular()): // it may be no journal
			why = cmp.Or(why, s.Keep)
		}
		if s.old != nil {
			old = append(old, s)
		}
	}
	var aside string // has old until the new files are complete
	var err error
	switch {
	case len(old) == 0:
	case why != "":
		_, err = d.keep(why, false, old...)
	case anyData:
		aside, err = d.keep(Database, true, old...)
	default:
		for _, s := range slices.Backward(old) {
			if err == nil && (s != database || s.Staged == "" || s.isTree) {
				err = remove(d.fsys, s.path)
			}
		}
	}
	for _, s := range slices.Concat(journals, []*step{database}) {
		if err == nil {
			err = d.place(s)
		}
	}
	if err == nil && aside != "" {
		d.discard(aside, old)
	}
	return err
}
