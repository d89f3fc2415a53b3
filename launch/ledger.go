package launch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxStarting is how many calls of Start run concurrently. A cloud's command line may take a minute for one.
	maxStarting = 8
	// listGrace is how long a new launch counts although it is not listed. The lists of clouds are eventually consistent.
	listGrace = 30 * time.Second
	// mismatchGrace is how long a new node may differ from the template. A node that is preempted while it joins does so until it has left.
	mismatchGrace = 5 * time.Second
	// The launches are listed soon after a change, and then less and less often: Slurm's controller is shared by thousands of users.
	minListInterval, maxListInterval = 2 * time.Second, time.Minute
	// The delay after a failed launch doubles from baseBackoff to maxBackoff.
	baseBackoff, maxBackoff = 5 * time.Second, 5 * time.Minute
	// maxSurplus is how long queued launches are kept that no work needs, unless the pool's idle is shorter. The next run often follows
	// immediately, and a cancelled launch has lost its place in the queue.
	maxSurplus = time.Minute
)

// EventKind is the kind of an event.
type EventKind string

// The kinds of events.
const (
	EventStarted   EventKind = "started"
	EventWaiting   EventKind = "waiting" // a queued launch has a new reason
	EventJoined    EventKind = "joined"
	EventCancelled EventKind = "cancelled"
	EventFailed    EventKind = "failed"
	EventPaused    EventKind = "paused"  // nothing is started until the pool is applied again
	EventWarning   EventKind = "warning" // the servers or the launcher's list are unavailable, and are retried
)

// Event is something to show to the user.
type Event struct {
	Kind    EventKind
	Launch  string // its name, if it has one
	Message string
	Busy    bool // the launch has failed with ErrBusy
}

// entry is a launch that has not ended.
type entry struct {
	Launch
	since      time.Time
	joined     time.Time // when its node was first seen
	round      int       // the ledger's round when the launch began
	isOutdated bool      // it began before the template or the launcher was changed
	listed     bool      // it has been in a list
	// pending is set until the launch has succeeded or failed. It is not set for one that was running when the ledger first listed it.
	pending bool
}

// ledger is the pure core of a loop: it tracks launches and failures, and decides what to start and to cancel.
type ledger struct {
	maxFailures int
	emit        func(Event)

	pool      sheaf.PoolStatus
	launches  map[string]*entry
	oomKilled []string // launches whose end the leader has yet to learn
	starting  int      // calls of Start in progress

	// round increases with each failure that counts. Launches that began before it fail for the same cause, and do not count again.
	round, failures int
	message         string // of the last failure
	notBefore       time.Time

	listError         string // of the last list; nothing is started without knowing what exists
	changed, nextList time.Time
	surplusSince      time.Time
}

func (l *ledger) paused() bool { return l.failures >= l.maxFailures }

// touch notes a change after which the list is likely to change too.
func (l *ledger) touch(now time.Time) {
	l.changed = now
	soon := now.Add(minListInterval)
	if l.nextList.After(soon) {
		l.nextList = soon
	}
}

// fail records the failure of a launch that began in a round.
func (l *ledger) fail(now time.Time, round int, name string, err error) {
	message := err.Error()
	if round != l.round || l.paused() {
		return
	}
	l.round++
	l.failures++
	l.message = message
	l.notBefore = now.Add(wait.Backoff(baseBackoff, maxBackoff, l.failures-1))
	l.emit(Event{Kind: EventFailed, Launch: name, Message: message, Busy: errors.Is(err, ErrBusy)})
	if l.paused() {
		l.emit(Event{Kind: EventPaused, Launch: name, Message: message})
	}
}

// observePool records the pool's status. A new version of the pool ends a pause.
func (l *ledger) observePool(now time.Time, pool sheaf.PoolStatus) {
	if pool.Version != l.pool.Version {
		l.round++
		l.resetFailures()
	}
	if l.pool.Version != 0 && pool.Fingerprint() != l.pool.Fingerprint() {
		l.touch(now)
		for _, e := range l.launches {
			e.isOutdated = true
		}
	}
	if len(pool.Nodes) < len(l.pool.Nodes) {
		l.touch(now)
	}
	l.pool = pool
	for _, n := range pool.Nodes {
		e := l.launches[n.Launch]
		if e == nil || !e.pending {
			continue
		}
		e.State = Running
		e.joined = cmp.Or(e.joined, now)
		grace := min(mismatchGrace, time.Duration(l.pool.Idle)/4) // it must end before the node leaves as idle
		if n.Mismatch != "" && now.Sub(e.joined) < grace {
			continue
		}
		e.pending = false
		if n.Mismatch != "" {
			l.fail(now, e.round, e.Name, fmt.Errorf("node %s differs from the template: %s", n.Name, n.Mismatch))
			continue
		}
		l.resetFailures()
		l.emit(Event{Kind: EventJoined, Launch: e.Name, Message: "as node " + n.Name})
	}
}

func (l *ledger) resetFailures() {
	l.failures = 0
	l.notBefore = time.Time{}
}

// observeStart records the result of a call of Start that began in a round.
func (l *ledger) observeStart(now time.Time, round int, name string, err error) {
	l.starting--
	l.touch(now)
	if err != nil {
		// If the pool has a working node, the cause is probably a quota. That must not pause the pool.
		wouldPause := l.failures > 0 && l.failures == l.maxFailures-1
		if wouldPause && l.hasGoodNode() {
			l.failures--
		}
		l.fail(now, round, name, err)
		return
	}
	e := l.launches[name] // it may have been listed meanwhile
	if e == nil {
		e = &entry{Launch: Launch{Name: name, State: Queued}, since: now}
		l.launches[name] = e
	}
	e.round, e.pending = round, true
	l.emit(Event{Kind: EventStarted, Launch: name})
}

func (l *ledger) hasGoodNode() bool {
	return slices.ContainsFunc(l.pool.Nodes, func(n sheaf.PoolMember) bool { return n.Mismatch == "" })
}

// listDue reports whether to list the launches. A pool at rest causes no calls.
func (l *ledger) listDue(now time.Time) bool {
	if now.Before(l.nextList) {
		return false
	}
	isFirst := l.nextList.IsZero()
	needsNodes := l.pool.Desired > 0 && !l.paused()
	return isFirst || needsNodes || len(l.launches) > 0
}

// observeList records the result of List.
func (l *ledger) observeList(now time.Time, list []Launch, err error) {
	l.nextList = now.Add(min(max(now.Sub(l.changed)/2, minListInterval), maxListInterval))
	if err != nil {
		if err.Error() != l.listError {
			l.emit(Event{Kind: EventWarning, Message: err.Error()})
		}
		l.listError = err.Error()
		return
	}
	l.listError = ""
	listed := map[string]bool{}
	for _, x := range list {
		listed[x.Name] = true
		l.observeLaunch(now, x)
	}
	for _, name := range slices.Sorted(maps.Keys(l.launches)) {
		e := l.launches[name]
		mayAppear := e.pending && !e.listed && now.Sub(e.since) <= listGrace
		if !listed[name] && !mayAppear {
			l.observeLaunch(now, Launch{name, Failed, "it is no longer listed"})
		}
	}
}

func (l *ledger) observeLaunch(now time.Time, x Launch) {
	e := l.launches[x.Name]
	if x.State == Done || x.State == Failed {
		delete(l.launches, x.Name)
		if e != nil && x.State == Failed && strings.HasPrefix(x.Message, OOMKilled) {
			l.oomKilled = append(l.oomKilled, x.Name)
		}
		if e != nil && e.pending && x.State == Failed {
			reason := cmp.Or(x.Message, "the launcher gives no reason")
			l.fail(now, e.round, x.Name, fmt.Errorf("it ended before its node joined: %s", reason))
		}
		return
	}
	if e == nil {
		e = &entry{since: now, round: l.round, pending: x.State != Running}
		l.launches[x.Name] = e
	}
	if x.State == Queued && x.Message != "" && x.Message != e.Message {
		l.emit(Event{Kind: EventWaiting, Launch: x.Name, Message: x.Message})
	}
	e.Launch, e.listed = x, true
	if x.State == Rejected && e.pending {
		e.pending = false
		l.fail(now, e.round, x.Name, fmt.Errorf("it can never run: %s", x.Message))
	}
}

// observeCancel records the result of Cancel. If the launch has begun to run meanwhile, the next list has it.
func (l *ledger) observeCancel(now time.Time, name string, err error) {
	l.touch(now)
	if err != nil {
		l.emit(Event{Kind: EventWarning, Launch: name, Message: err.Error()})
		return
	}
	delete(l.launches, name)
	l.emit(Event{Kind: EventCancelled, Launch: name})
}

// supply returns the number of nodes that exist or are on their way, and how many launches are pending.
func (l *ledger) supply() (total, pending int) {
	total, pending = len(l.launches)+l.starting, l.starting
	for _, n := range l.pool.Nodes {
		if l.launches[n.Launch] == nil { // started by somebody else
			total++
		}
	}
	for _, e := range l.launches {
		if e.pending {
			pending++
		}
	}
	return total, pending
}

// toStart returns how many launches to start now, and counts them. After a failure it tries one at a time.
func (l *ledger) toStart(now time.Time) int {
	total, pending := l.supply()
	n := min(l.pool.Desired-total, maxStarting-l.starting)
	if l.failures > 0 {
		n = min(n, 1-pending)
	}
	if n <= 0 || l.paused() || l.listError != "" || now.Before(l.notBefore) {
		return 0
	}
	l.starting += n
	return n
}

// toCancel returns the launches to cancel, after a list: those that can never run, queued ones of an earlier revision, and the newest
// queued ones that no work has needed for a while.
func (l *ledger) toCancel(now time.Time) (names []string) {
	total, _ := l.supply()
	surplus := total - l.pool.Desired
	if surplus <= 0 {
		l.surplusSince = time.Time{}
	} else if l.surplusSince.IsZero() {
		l.surplusSince = now
		l.touch(now)
	}
	if now.Sub(l.surplusSince) < min(time.Duration(l.pool.Idle), maxSurplus) {
		surplus = 0
	}
	for _, e := range l.newestFirst() {
		isOutdated := e.isOutdated || sheaf.HasOtherRevision(e.Name, l.pool.Revision)
		if e.State == Rejected || e.State == Queued && (surplus > 0 || isOutdated) {
			names = append(names, e.Name)
			surplus--
		}
	}
	return names
}

func (l *ledger) newestFirst() []*entry {
	return slices.SortedFunc(maps.Values(l.launches), func(a, b *entry) int {
		return cmp.Or(b.since.Compare(a.since), cmp.Compare(b.Name, a.Name))
	})
}

// report describes the launcher for `pool status` and `job explain`.
func (l *ledger) report() sheaf.LauncherReport {
	r := sheaf.LauncherReport{Starting: l.starting, Failures: l.failures, Paused: l.paused()}
	for _, e := range l.newestFirst() {
		if e.State == Queued {
			r.Queued++
			r.Message = cmp.Or(e.Message, r.Message)
		} else if e.pending {
			r.Starting++
		}
	}
	if l.failures > 0 {
		r.Message = l.message
	}
	r.Message = lastLines(cmp.Or(l.listError, r.Message))
	return r
}
