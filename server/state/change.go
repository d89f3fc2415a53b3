package state

// Change is an entry's change of one row of a table: a *Run, a *Node, or a row of another table. Before is nil for a new row, After for a
// deleted one.
type Change struct {
	Table  string
	Before any
	After  any
}

// Track records the transaction's changes for Changes. Call it before the first change.
func (t *Txn) Track() { t.mem.TrackChanges() }

// Changes returns the rows that a committed transaction changed, each once, in the order of their last change. It
// returns nil without Track.
func (t *Txn) Changes() []Change {
	var all []Change
	for _, c := range t.changes {
		all = append(all, Change{Table: c.Table, Before: c.Before, After: c.After})
	}
	return all
}

// TableNames returns the names of all tables, in no particular order.
func TableNames() []string {
	var names []string
	for name := range newDB().DBSchema().Tables {
		names = append(names, name)
	}
	return names
}
