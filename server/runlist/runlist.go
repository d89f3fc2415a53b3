// Package runlist caches filtered lists of runs for readers that poll, such as the web page. The first read of a list scans every run.
// Later ones check only the runs that changed since, so a filter over 100,000 runs is evaluated once, however many people watch it.
package runlist

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"
	"unique"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxLists and maxEntries bound the memory of all lists together, to some 50 MB.
	maxLists   = 256
	maxEntries = 1 << 20
	// idleTTL is how long a list is kept without a reader. Pages read every few seconds.
	idleTTL = time.Minute
)

// Query selects runs.
type Query struct {
	Namespace string // or state.AllNamespaces
	Name      string // of the job; "" for any
	Prefix    string // of the ID
	Search    string // parts of the ID, the job's name or the parameters, in any case
	Filter    string // identifies the Match function
	Shares    bool   // also those of other regions; otherwise their home lists them
}

// Match reports whether a run passes the filter. For a run without assigned partitions, the result may depend only on the run's row.
type Match func(*state.Run) (bool, error)

// Entry is a run of a list, with the fields by which readers count.
type Entry struct {
	ID        sheaf.RunID
	Created   uint64
	EndedMs   int64
	Placed    bool // it has executions on nodes
	Namespace unique.Handle[string]
	Status    unique.Handle[sheaf.RunStatus]
}

// Lists is a cache of the recently read lists. The zero value is ready, and may be used concurrently.
type Lists struct {
	mu    sync.Mutex
	lists map[Query]*list
}

type list struct {
	lastUsed time.Time // guarded by Lists.mu, like size
	size     int

	mu      sync.Mutex
	mark    state.Mark
	entries []Entry           // oldest first
	active  []state.RunChange // runs with assigned partitions: clients' reports change them without a log entry
}

// Read calls read with the newest snapshot and its runs that the query selects, oldest first. read must neither keep nor
// change the entries.
func (c *Lists) Read(ctx context.Context, newest func() *state.Snapshot, q Query, match Match, read func(*state.Snapshot, []Entry)) error {
	l := c.list(q)
	l.mu.Lock()
	defer l.mu.Unlock()
	snap := newest()
	if err := l.update(ctx, snap, q, match); err != nil {
		return err
	}
	c.updateSize(l)
	read(snap, l.entries)
	return nil
}

func (c *Lists) list(q Query) *list {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lists == nil {
		c.lists = map[Query]*list{}
	}
	if c.lists[q] == nil {
		c.lists[q] = &list{}
	}
	l := c.lists[q]
	l.lastUsed = time.Now()
	c.evict()
	return l
}

// updateSize records the size of a list that was updated.
func (c *Lists) updateSize(l *list) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.size = len(l.entries)
	c.evict()
}

// evict drops the least recently used lists, until the limits hold or one is left.
func (c *Lists) evict() {
	for len(c.lists) > 1 {
		var oldest Query
		entries, used := 0, time.Time{}
		for q, l := range c.lists {
			entries += l.size
			if used.IsZero() || l.lastUsed.Before(used) {
				oldest, used = q, l.lastUsed
			}
		}
		if len(c.lists) <= maxLists && entries <= maxEntries && time.Since(used) < idleTTL {
			return
		}
		delete(c.lists, oldest)
	}
}

// update brings the list to the state of snap. After an error the list is as before.
func (l *list) update(ctx context.Context, snap *state.Snapshot, q Query, match Match) error {
	runs := snap.RunsWithPrefix(q.Prefix)
	changed, known := snap.RunsChangedSince(l.mark)
	if known {
		changed = slices.Concat(changed, l.active)
		slices.SortFunc(changed, func(a, b state.RunChange) int { return cmp.Compare(a.Created, b.Created) })
		changed = slices.Compact(changed)
		runs = func(yield func(*state.Run) bool) {
			for _, c := range changed {
				if r := snap.Run(c.ID); r != nil && r.Created == c.Created && !yield(r) {
					return
				}
			}
		}
	}
	var updated []Entry
	var active []state.RunChange
	for r := range runs {
		if !q.Selects(r) {
			continue
		}
		ok, err := match(r)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if ok {
			placed := r.InFlight() > 0 || r.Split.Active || r.Merge.Active || r.Reduce.Active
			updated = append(updated, Entry{r.ID, r.Created, r.EndedMs, placed, unique.Make(r.Job.Namespace), unique.Make(r.Status)})
		}
		if q.Filter != "" && r.Counts().Assigned > 0 {
			active = append(active, state.RunChange{ID: r.ID, Created: r.Created})
		}
	}
	l.mark, l.active = snap.Mark(), active
	if known {
		l.replace(changed, updated)
		return nil
	}
	slices.SortFunc(updated, func(a, b Entry) int { return cmp.Compare(a.Created, b.Created) })
	l.entries = updated
	return nil
}

// Selects reports whether a run belongs to the list if it passes the filter.
func (q Query) Selects(r *state.Run) bool {
	isListed := r.Share == nil || q.Shares && r.Share.Lists == ""
	return isListed && !r.IsPack() && (q.Name == "" || r.Job.Name == q.Name) && strings.HasPrefix(string(r.ID), q.Prefix) &&
		(q.Namespace == state.AllNamespaces || r.Job.Namespace == q.Namespace) && (q.Search == "" || hasWords(r, q.Search))
}

// hasWords reports whether a run's ID, name or parameters have each word of a search. An asterisk separates words too.
func hasWords(r *state.Run, search string) bool {
	text := strings.ToLower(string(r.ID) + " " + r.Job.Name + " " + r.Job.Params().String())
	for word := range strings.FieldsSeq(strings.ToLower(strings.ReplaceAll(search, "*", " "))) {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// replace removes the entries of changed runs and adds the updated ones, in place. Both are oldest first.
func (l *list) replace(changed []state.RunChange, updated []Entry) {
	if len(changed) == 0 {
		return
	}
	first := CountBefore(l.entries, changed[0].Created)
	kept := l.entries[:first]
	for _, e := range l.entries[first:] {
		for len(changed) > 0 && changed[0].Created < e.Created {
			changed = changed[1:]
		}
		if len(changed) == 0 || changed[0].Created != e.Created {
			kept = append(kept, e)
		}
	}
	i, j := len(kept)-1, len(updated)-1
	l.entries = append(kept, updated...)
	for j >= 0 { // merge from the end
		if i >= 0 && kept[i].Created > updated[j].Created {
			l.entries[i+j+1] = kept[i]
			i--
		} else {
			l.entries[i+j+1] = updated[j]
			j--
		}
	}
}

// CountBefore returns the number of entries that were created before a raft index.
func CountBefore(entries []Entry, index uint64) int {
	n, _ := slices.BinarySearchFunc(entries, index, func(e Entry, index uint64) int { return cmp.Compare(e.Created, index) })
	return n
}
