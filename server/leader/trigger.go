package leader

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/standing/trigger"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// looksAtOnce is how many listings of inputs the leader asks for at the same time, so that thousands of jobs do not occupy
	// the clients.
	looksAtOnce = 32
	// looksPause is the least time between two searches for due jobs, so that many events cost one search.
	looksPause = 50 * time.Millisecond
)

// triggers is the leader's memory of the data of standing jobs.
type triggers struct {
	mu    sync.Mutex
	jobs  map[jobName]*watchedJob
	after map[jobName]map[jobName]bool // the jobs that wait for new results of a job
	free  int                          // number of further looks that may begin
	wake  chan struct{}                // of size 1
}

// watchedJob is a standing job with a trigger.
type watchedJob struct {
	*trigger.Job
	follows []string
	node    sheaf.NodeID // it listed the data last: on another node, files may have other times
	looking bool
	again   bool // something happened during the look
}

func newTriggers(snap *state.Snapshot) *triggers {
	t := &triggers{jobs: map[jobName]*watchedJob{}, after: map[jobName]map[jobName]bool{}, free: looksAtOnce, wake: make(chan struct{}, 1)}
	for x := range snap.AllStanding() {
		t.put(x, false)
	}
	return t
}

// put remembers a standing job, or its new settings.
func (t *triggers) put(x *state.Standing, submitted bool) {
	name, job := jobName{x.Namespace, x.Name}, x.Job()
	w := t.jobs[name]
	if job.Trigger == nil {
		t.forget(name)
		return
	}
	if w == nil {
		w = &watchedJob{Job: trigger.New(x, job, submitted, time.Now())}
	} else {
		t.forget(name)
		w.Change(x, job)
		w.node = ""
	}
	t.jobs[name], w.follows = w, job.Follows()
	for _, of := range w.follows {
		before := jobName{x.Namespace, of}
		if t.after[before] == nil {
			t.after[before] = map[jobName]bool{}
		}
		t.after[before][name] = true
	}
}

func (t *triggers) forget(name jobName) {
	w := t.jobs[name]
	if w == nil {
		return
	}
	delete(t.jobs, name)
	for _, of := range w.follows {
		before := jobName{name.namespace, of}
		if delete(t.after[before], name); len(t.after[before]) == 0 {
			delete(t.after, before)
		}
	}
}

// changed takes over a standing job after it was created, changed, paused, resumed or deleted.
func (t *triggers) changed(snap *state.Snapshot, namespace, name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := snap.Standing(namespace, name)
	if x == nil {
		t.forget(jobName{namespace, name})
		return
	}
	w := t.jobs[jobName{namespace, name}]
	if w == nil || w.Version != x.Version {
		t.put(x, true)
		w = t.jobs[jobName{namespace, name}]
	}
	if w != nil {
		t.due(w, trigger.FirstLook)
	}
}

// due has a job looked at after a delay.
func (t *triggers) due(w *watchedJob, after time.Duration) {
	w.again = w.looking
	w.Wake(time.Now().Add(after))
	poke(t.wake)
}

// ended has the jobs looked at that may have waited for the end of a run.
func (t *triggers) ended(r *state.Run) {
	t.mu.Lock()
	defer t.mu.Unlock()
	name := jobName{r.Job.Namespace, r.Job.Name}
	if w := t.jobs[name]; w != nil && (w.looking || w.Pending()) {
		t.due(w, 0)
	}
	if r.Complete() {
		for next := range t.after[name] {
			t.due(t.jobs[next], 0)
		}
	}
}

// take returns a job that is due, and marks it; nil if there is none. next is how long it is until then, 0 if that depends on an
// event.
func (t *triggers) take() (name jobName, w *watchedJob, next time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.free <= 0 {
		return name, nil, 0 // the end of a look is an event
	}
	now := time.Now()
	for name, w := range t.jobs {
		if w.looking || w.Next().IsZero() {
			continue
		}
		if wait := w.Next().Sub(now); wait > 0 {
			next = scheduler.Sooner(next, wait)
			continue
		}
		t.free--
		w.looking, w.again = true, false
		return name, w, 0
	}
	return name, nil, next
}

// done ends the look at a job.
func (t *triggers) done(w *watchedJob) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free++
	if w.looking = false; w.again {
		w.Wake(time.Now())
	}
	poke(t.wake)
}

// Watch describes the latest look at the data of a standing job; nil if it has no trigger.
func (t *Term) Watch(namespace, name string) *sheaf.Watch {
	t.triggers.mu.Lock()
	defer t.triggers.mu.Unlock()
	if w := t.triggers.jobs[jobName{namespace, name}]; w != nil {
		return w.Watch()
	}
	return nil
}

// keepTriggers looks at the data of standing jobs, and starts runs when they changed.
func (t *Term) keepTriggers(ctx context.Context) error {
	var looks sync.WaitGroup
	defer looks.Wait()
	return t.again(ctx, "cannot look at the data of standing jobs", t.triggers.wake, func(ctx context.Context) (time.Duration, error) {
		for ctx.Err() == nil {
			name, w, next := t.triggers.take()
			if w == nil {
				pause(ctx, looksPause)
				return next, nil
			}
			looks.Go(func() {
				defer t.triggers.done(w)
				t.lookAtData(ctx, name, w)
			})
		}
		return 0, ctx.Err()
	})
}

// lookAtData starts a run of a standing job if its data changed.
func (t *Term) lookAtData(ctx context.Context, name jobName, w *watchedJob) {
	snap := t.Store.Snapshot()
	x := snap.Standing(name.namespace, name.name)
	if x == nil { // deleted with its namespace
		t.triggers.changed(t.Store.Snapshot(), name.namespace, name.name)
		return
	}
	if x.Paused || x.Job().Trigger == nil {
		t.triggers.mu.Lock()
		defer t.triggers.mu.Unlock()
		w.Rest()
		return
	}
	c, err := t.pollData(ctx, snap, x, w)
	if c == nil && err == nil || ctx.Err() != nil {
		return
	}
	var reply fsm.Reply
	if err == nil {
		reply, err = t.Apply(ctx, &fsm.Command{Body: &fsm.Command_StartStanding{StartStanding: c}})
	}
	if err == nil && reply.Err != nil && sheaf.ClassOf(reply.Err) != sheaf.Conflict {
		err = reply.Err
	}
	t.triggers.mu.Lock()
	defer t.triggers.mu.Unlock()
	snap = t.Store.Snapshot()
	after := snap.Standing(x.Namespace, x.Name)
	switch {
	case ctx.Err() != nil || after == nil:
	case err != nil:
		t.Logger.Warn("cannot start a standing job whose data changed", "namespace", x.Namespace, "job", x.Name, "error", err)
		w.Failed(err.Error(), time.Now())
	case c.Run != "" && reply.Err == nil && snap.Run(sheaf.RunID(c.Run)) == nil && len(after.Skipped) > 0:
		w.Failed(after.Skipped[len(after.Skipped)-1].Reason, time.Now())
	case c.Run != "" || len(c.Reads) > 0:
		w.Started()
		// Further results may wait. After a conflict, another start came first, perhaps on other data.
		w.again = w.again || snap.HasUnread(after) || reply.Err != nil || c.Skip != ""
	}
}

// pollData surveys the data of a standing job. It returns the command that starts a run or records why there is none, or nil if
// the log need not know.
func (t *Term) pollData(ctx context.Context, snap *state.Snapshot, x *state.Standing, w *watchedJob) (*fsm.StartStanding, error) {
	c := &fsm.StartStanding{Namespace: x.Namespace, Name: x.Name, Version: x.Version, Changed: true}
	newest, err := periodic.RunOf(x.Job(), time.UnixMilli(t.accessMs()))
	if err != nil {
		return t.pollFailed(x, w, err, c), nil
	}
	job, pinned := snap.PinNext(x, newest)
	var reads []string
	unread := false
	for _, id := range pinned {
		reads, unread = append(reads, string(id)), unread || slices.Contains(x.Unread, id)
	}
	seen, err := t.survey(ctx, x, job, w)
	if err != nil {
		t.triggers.mu.Lock()
		failing := w.Failing(time.Now())
		t.triggers.mu.Unlock()
		if failing && len(pinned) > 0 { // a result that is lost must not block newer ones that can be read
			if _, newestErr := t.survey(ctx, x, newest, w); newestErr == nil && !sameResults(snap, job, newest) {
				c.Reads, c.Skip = reads, err.Error()
				return c, nil
			}
		}
		return t.pollFailed(x, w, err, c), nil
	}
	busy := t.Store.Snapshot().GoesOn(x)
	t.triggers.mu.Lock()
	defer t.triggers.mu.Unlock()
	switch {
	case seen.waits != "":
		w.Waits(seen.waits, time.Now())
		if unread && seen.empty && !sameResults(snap, job, newest) { // nor must an empty one
			c.Reads, c.Skip = reads, "no file matches the split"
			return c, nil
		}
	case w.Saw(x, seen.data, busy, time.Now()):
		c.Run, c.Home, c.Data = string(sheaf.NewRunID(x.Name)), t.Home, logged(seen.data)
		if c.JobJson, err = json.Marshal(job); err != nil {
			return nil, fmt.Errorf("encode the job: %w", err)
		}
		return c, nil
	case w.Pending():
		return nil, nil
	case unread: // they have the same files as the results before them
		c.Reads = reads
		return c, nil
	}
	if x.Unreadable {
		return c, nil
	}
	return nil, nil
}

// sameResults reports whether two jobs would read the same results if they started now.
func sameResults(snap *state.Snapshot, a, b *sheaf.Job) bool {
	_, first, _ := snap.Pinned(*a) // a job that misses a result reads none
	_, second, _ := snap.Pinned(*b)
	return slices.Equal(first, second)
}

// pollFailed notes a failed survey. It completes and returns c if the log must record the failure.
func (t *Term) pollFailed(x *state.Standing, w *watchedJob, err error, c *fsm.StartStanding) *fsm.StartStanding {
	t.Logger.Debug("cannot look at the data of a standing job", "namespace", x.Namespace, "job", x.Name, "error", err)
	t.triggers.mu.Lock()
	defer t.triggers.mu.Unlock()
	if w.node = ""; !w.Failed(err.Error(), time.Now()) {
		return nil
	}
	c.Skip, c.Failed = err.Error(), t.Store.Snapshot().Level() >= level.Recovery
	return c
}

func logged(data []state.InputDigest) []*fsm.InputDigest {
	var out []*fsm.InputDigest
	for _, d := range data {
		out = append(out, &fsm.InputDigest{Input: d.Input, Digest: d.Digest})
	}
	return out
}
