// Package events derives the cluster's events from the log. A [Log] gets every entry that its server applied, derives the events, and keeps
// the newest ones. It has a ring of limited size for each topic, so that a busy run does not evict the loss of a node.
//
// Events are a function of the log alone: the same entries give the same events on every server, and an index to continue from means the
// same everywhere. Only the name of the user who requested an entry is known only to the server that wrote it. A server that starts from a
// snapshot, or a reader that is too slow, misses some events; [Log.Since] then reports a gap. All methods of a Log may be called
// concurrently.
package events

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of the rings, in bytes that events take in memory, roughly. Events of partitions come with every entry while
// runs are active: 16 MiB hold some ten seconds of a cluster at full speed, and days of a quiet one.
const (
	ringBytes          = 1 << 20
	partitionRingBytes = 16 << 20
)

const namespaceCreated = "NamespaceCreated"

// Gap reports that events are missing, from entries after After up to Until.
type Gap struct{ After, Until uint64 }

// Log keeps events. The zero value is not usable; see [New].
type Log struct {
	mu      sync.Mutex
	index   uint64    // of the newest entry
	time    time.Time // cluster time of that entry
	rings   map[sheaf.Topic]*ring
	watches map[*Watch]struct{}
	servers map[string]Server // of the newest configuration
}

// New returns an empty log.
func New() *Log {
	l := &Log{rings: map[sheaf.Topic]*ring{}, watches: map[*Watch]struct{}{}}
	for _, t := range sheaf.Topics {
		l.rings[t] = &ring{maxBytes: ringBytes}
	}
	l.rings[sheaf.TopicPartition].maxBytes = partitionRingBytes
	return l
}

// Applied derives the events of an entry. It must be called for every entry, in order.
func (l *Log) Applied(a fsm.AppliedEntry) { l.AppliedFor("", a) }

// AppliedFor is Applied for an entry that a user requested. Only the server that wrote the entry knows the name.
func (l *Log) AppliedFor(name string, a fsm.AppliedEntry) {
	var d deriver
	if a.Reply.Err == nil {
		d.index, d.time, d.after, d.requester = a.Index, msTime(a.After.TimeMs()), a.After, name
		d.derive(a)
	}
	l.mu.Lock()
	l.time = msTime(a.After.TimeMs())
	l.mu.Unlock()
	l.add(a.Index, d.events)
}

// Restored drops all events, since the state now comes from a snapshot.
func (l *Log) Restored(s *state.Snapshot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index, l.time = s.Index(), msTime(s.TimeMs())
	for _, r := range l.rings {
		*r = ring{maxBytes: r.maxBytes, dropped: l.index}
	}
	l.wake(sheaf.Topics)
}

func (l *Log) add(index uint64, events []sheaf.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index = index
	var topics []sheaf.Topic
	for _, e := range events {
		if e.Type == namespaceCreated {
			l.forgetNamespace(e.Namespace)
		}
		l.rings[e.Topic].push(e)
		if !slices.Contains(topics, e.Topic) {
			topics = append(topics, e.Topic)
		}
	}
	l.wake(topics)
}

// forgetNamespace drops the events of an earlier namespace, which the users of a new one of that name must not see.
func (l *Log) forgetNamespace(name string) {
	if name == sheaf.DefaultNamespace { // it existed before its row
		return
	}
	for _, r := range l.rings {
		r.forget(func(e sheaf.Event) bool { return e.Namespace == name })
	}
}

// Index returns the index of the newest entry whose events were derived.
func (l *Log) Index() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.index
}

// Since returns up to about limit events of the topics, starting after an entry. It never splits the events of one entry. They are in the
// order of their entries, and within an entry in the order of [sheaf.Topics]. until is the entry to continue after. A gap reports that
// earlier events were evicted.
func (l *Log) Since(after uint64, topics []sheaf.Topic, limit int) (events []sheaf.Event, until uint64, gap *Gap) {
	l.mu.Lock()
	defer l.mu.Unlock()
	until = l.index
	if after > l.index { // the index is of another cluster, or this server is behind
		return nil, after, nil
	}
	for _, t := range sheaf.Topics {
		if !slices.Contains(topics, t) {
			continue
		}
		r := l.rings[t]
		if r.dropped > after && (gap == nil || r.dropped > gap.Until) {
			gap = &Gap{after, r.dropped}
		}
		part, complete := r.since(after, limit)
		events = append(events, part...)
		until = min(until, complete)
	}
	slices.SortStableFunc(events, func(a, b sheaf.Event) int { return cmp.Compare(a.Index, b.Index) })
	if i := slices.IndexFunc(events, func(e sheaf.Event) bool { return e.Index > until }); i >= 0 {
		events = events[:i]
	}
	return events, until, gap
}

// Watch signals that there may be new events.
type Watch struct {
	C      chan struct{} // of size 1
	log    *Log
	topics []sheaf.Topic
}

// Watch starts to signal events of the topics. The caller must close it.
func (l *Log) Watch(topics []sheaf.Topic) *Watch {
	w := &Watch{C: make(chan struct{}, 1), log: l, topics: topics}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watches[w] = struct{}{}
	return w
}

// Close ends the watch.
func (w *Watch) Close() {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	delete(w.log.watches, w)
}

// wake signals the watches of any of the topics.
func (l *Log) wake(topics []sheaf.Topic) {
	if len(topics) == 0 {
		return
	}
	for w := range l.watches {
		if slices.ContainsFunc(w.topics, func(t sheaf.Topic) bool { return slices.Contains(topics, t) }) {
			wait.Notify(w.C)
		}
	}
}
