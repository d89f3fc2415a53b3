// Package monitor lets callers follow an agent's log. A [Log] is a slog.Handler in front of the one that writes the
// log: it keeps the newest records in a ring and passes every record to its followers. Followers cannot slow down the
// agent: a slow one misses records and learns how many. All methods may be called concurrently.
package monitor

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// ringSize is how many past records a new follower gets: the cause of an error is usually among them.
	ringSize = 256
	// queueSize is how many records may wait for one follower.
	queueSize = 1024
	// maxStringLen bounds the length of a message and of an attribute, in bytes.
	maxStringLen = 4 << 10
)

// timeFormat is RFC 3339 with milliseconds.
const timeFormat = "2006-01-02T15:04:05.000Z07:00"

// Log is a handler with followers.
type Log struct {
	next slog.Handler
	hub  *hub
	// set by WithAttrs and WithGroup
	attrs  []slog.Attr
	prefix string
}

// hub is shared by all handlers derived from one Log.
type hub struct {
	level atomic.Int64 // the lowest level that anyone follows

	mu        sync.Mutex
	ring      []record
	oldest    int // index of the ring's oldest record, once it is full
	followers map[*Follower]struct{}
}

type record struct {
	level slog.Level
	api.LogLine
}

// levelOff is above the level of every record.
const levelOff = slog.Level(1 << 20)

// New puts a Log in front of a handler.
func New(next slog.Handler) *Log {
	l := &Log{next: next, hub: &hub{followers: map[*Follower]struct{}{}}}
	l.hub.level.Store(int64(levelOff))
	return l
}

// Enabled implements slog.Handler. It also enables records that only followers want.
func (l *Log) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.Level(l.hub.level.Load()) || l.next.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (l *Log) Handle(ctx context.Context, r slog.Record) error {
	message := sheaf.Shorten(r.Message, maxStringLen)
	x := record{r.Level, api.LogLine{Time: r.Time.Format(timeFormat), Level: r.Level.String(), Message: message}}
	add := func(prefix string, a slog.Attr) {
		if x.Attrs == nil {
			x.Attrs = map[string]string{}
		}
		flatten(x.Attrs, prefix, a)
	}
	for _, a := range l.attrs {
		add("", a)
	}
	r.Attrs(func(a slog.Attr) bool {
		add(l.prefix, a)
		return true
	})
	l.hub.publish(x)
	if !l.next.Enabled(ctx, r.Level) {
		return nil
	}
	return l.next.Handle(ctx, r)
}

func flatten(dst map[string]string, prefix string, a slog.Attr) {
	v := a.Value.Resolve()
	if v.Kind() != slog.KindGroup {
		dst[prefix+a.Key] = sheaf.Shorten(v.String(), maxStringLen)
		return
	}
	if a.Key != "" {
		prefix += a.Key + "."
	}
	for _, x := range v.Group() {
		flatten(dst, prefix, x)
	}
}

// WithAttrs implements slog.Handler.
func (l *Log) WithAttrs(attrs []slog.Attr) slog.Handler {
	c := *l
	c.next = l.next.WithAttrs(attrs)
	c.attrs = slices.Clone(l.attrs)
	for _, a := range attrs {
		a.Key = l.prefix + a.Key
		c.attrs = append(c.attrs, a)
	}
	return &c
}

// WithGroup implements slog.Handler.
func (l *Log) WithGroup(name string) slog.Handler {
	c := *l
	c.next = l.next.WithGroup(name)
	if name != "" {
		c.prefix = l.prefix + name + "."
	}
	return &c
}

func (h *hub) publish(x record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.ring) < ringSize {
		h.ring = append(h.ring, x)
	} else {
		h.ring[h.oldest] = x
		h.oldest = (h.oldest + 1) % ringSize
	}
	for f := range h.followers {
		f.offer(x)
	}
}

// Follower receives records from C until it is closed.
type Follower struct {
	C       chan api.LogLine
	hub     *hub
	level   slog.Level
	dropped uint64
}

// Follow returns a follower of records at a level or above, starting with those in the ring. The caller must close it.
func (l *Log) Follow(level slog.Level) *Follower {
	f := &Follower{C: make(chan api.LogLine, queueSize), hub: l.hub, level: level}
	h := l.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.ring {
		f.offer(h.ring[(h.oldest+i)%len(h.ring)])
	}
	h.followers[f] = struct{}{}
	h.updateLevel()
	return f
}

// Close stops following.
func (f *Follower) Close() {
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	delete(f.hub.followers, f)
	f.hub.updateLevel()
}

func (h *hub) updateLevel() {
	lowest := levelOff
	for f := range h.followers {
		lowest = min(lowest, f.level)
	}
	h.level.Store(int64(lowest))
}

// offer passes a record to a follower, unless its queue is full.
func (f *Follower) offer(x record) {
	if x.level < f.level {
		return
	}
	x.Dropped = f.dropped
	select {
	case f.C <- x.LogLine:
		f.dropped = 0
	default:
		f.dropped++
	}
}
