package standing

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/standing/trigger"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxConcurrentPolls limits the listings of inputs, so that thousands of jobs do not occupy the clients.
	maxConcurrentPolls = 32
	// scanInterval is the minimum time between two scans for due jobs, so that many events cost one scan.
	scanInterval = 50 * time.Millisecond
)

// Federation connects to other regions.
type Federation interface {
	Name() string
	Connect(region string) (*grpc.ClientConn, error)
}

// Cluster gives a Poller access to the nodes and regions that list inputs.
type Cluster struct {
	// Node connects to the service of a node.
	Node func(sheaf.NodeID) (wire.NodesClient, error)
	// FindReader returns a node that can read all inputs of a job and supports a level.
	FindReader func(job *sheaf.Job, level int) (sheaf.NodeID, error)
	// Grant returns a token that allows a node to read the result of a run.
	Grant      func(*sheaf.Node, sheaf.RunID) []byte
	Federation Federation // nil if the region belongs to none
}

// Poller polls the inputs of jobs with a trigger, and starts a run when they have changed.
type Poller struct {
	control.Loop
	skew    *clock.SkewDetector
	cluster Cluster
	home    string // name of this region in its federation, or ""

	mu        sync.Mutex // also guards each polledJob
	jobs      map[jobKey]*polledJob
	followers map[jobKey]map[jobKey]bool // the jobs that wait for new results of a job
	polling   int                        // number of polls in flight
}

type jobKey struct{ namespace, name string }

// polledJob is a standing job with a trigger.
type polledJob struct {
	*trigger.Job
	follows []string
	node    sheaf.NodeID // listed the inputs last; on another node, files may have other times
	polling bool
	repoll  bool // something happened during the poll
}

// NewPoller returns a poller that knows the standing jobs in the state.
func NewPoller(env control.Env, skew *clock.SkewDetector, cluster Cluster) *Poller {
	p := &Poller{
		Loop: control.NewLoop(env), skew: skew, cluster: cluster, jobs: map[jobKey]*polledJob{}, followers: map[jobKey]map[jobKey]bool{},
	}
	if cluster.Federation != nil {
		p.home = cluster.Federation.Name()
	}
	for x := range env.Snapshot().AllStanding() {
		p.put(x, false)
	}
	return p
}

// put adds a standing job, or updates its settings. p.mu is held.
func (p *Poller) put(x *state.Standing, submitted bool) {
	key, job := jobKey{x.Namespace, x.Name}, x.Job()
	j := p.jobs[key]
	p.remove(key)
	if job.Trigger == nil {
		return
	}
	if j == nil {
		j = &polledJob{Job: trigger.New(x, job, submitted, time.Now())}
	} else {
		j.Update(x, job)
		j.node = ""
	}
	p.jobs[key], j.follows = j, job.Follows()
	for _, name := range j.follows {
		upstream := jobKey{x.Namespace, name}
		if p.followers[upstream] == nil {
			p.followers[upstream] = map[jobKey]bool{}
		}
		p.followers[upstream][key] = true
	}
}

// remove forgets a job. p.mu is held.
func (p *Poller) remove(key jobKey) {
	j := p.jobs[key]
	if j == nil {
		return
	}
	delete(p.jobs, key)
	for _, name := range j.follows {
		upstream := jobKey{key.namespace, name}
		delete(p.followers[upstream], key)
		if len(p.followers[upstream]) == 0 {
			delete(p.followers, upstream)
		}
	}
}

// JobChanged reloads a standing job after it was created, changed, paused, resumed or deleted.
func (p *Poller) JobChanged(namespace, name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key, x := jobKey{namespace, name}, p.Snapshot().Standing(namespace, name)
	if x == nil {
		p.remove(key)
	} else if j := p.jobs[key]; j == nil || j.Version != x.Version {
		p.put(x, true)
	}
	if j := p.jobs[key]; j != nil {
		p.pollAfter(j, trigger.InitialDelay)
	}
}

// pollAfter schedules a poll of a job. p.mu is held.
func (p *Poller) pollAfter(j *polledJob, delay time.Duration) {
	j.repoll = j.polling
	j.Wake(time.Now().Add(delay))
	p.Wake()
}

// RunEnded schedules polls of the jobs that may have waited for the end of a run.
func (p *Poller) RunEnded(r *state.Run) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := jobKey{r.Job.Namespace, r.Job.Name}
	if j := p.jobs[key]; j != nil && (j.polling || j.Pending()) {
		p.pollAfter(j, 0)
	}
	if r.Complete() {
		for follower := range p.followers[key] {
			p.pollAfter(p.jobs[follower], 0)
		}
	}
}

// Status describes the latest poll of a standing job; nil if it has no trigger.
func (p *Poller) Status(namespace, name string) *sheaf.Watch {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j := p.jobs[jobKey{namespace, name}]; j != nil {
		return j.Status()
	}
	return nil
}

// acquire returns a job that is due, and marks it as being polled. If there is none, next is the time until there is; 0 if that depends
// on an event.
func (p *Poller) acquire() (key jobKey, j *polledJob, next time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.polling >= maxConcurrentPolls {
		return key, nil, 0 // release wakes the loop
	}
	now := time.Now()
	for key, j := range p.jobs {
		if j.polling || j.Next().IsZero() {
			continue
		}
		if delay := j.Next().Sub(now); delay > 0 {
			next = scheduler.Sooner(next, delay)
			continue
		}
		p.polling++
		j.polling, j.repoll = true, false
		return key, j, 0
	}
	return key, nil, next
}

// release ends the poll of a job.
func (p *Poller) release(j *polledJob) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.polling--
	j.polling = false
	if j.repoll {
		j.Wake(time.Now())
	}
	p.Wake()
}

// Run polls jobs until ctx is done.
func (p *Poller) Run(ctx context.Context) error {
	var polls sync.WaitGroup
	defer polls.Wait()
	return p.Reconcile(ctx, "cannot poll the inputs of standing jobs", func(ctx context.Context) (time.Duration, error) {
		for ctx.Err() == nil {
			key, j, next := p.acquire()
			if j == nil {
				return next, wait.Sleep(ctx, scanInterval)
			}
			polls.Go(func() {
				defer p.release(j)
				p.poll(ctx, key, j)
			})
		}
		return 0, ctx.Err()
	})
}

// poll starts a run of a standing job if its inputs have changed.
func (p *Poller) poll(ctx context.Context, key jobKey, j *polledJob) {
	snap := p.Snapshot()
	x := snap.Standing(key.namespace, key.name)
	if x == nil { // deleted with its namespace
		p.JobChanged(key.namespace, key.name)
		return
	}
	if x.Paused || x.Job().Trigger == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		j.Suspend()
		return
	}
	c, err := p.decide(ctx, snap, x, j)
	if c == nil && err == nil || ctx.Err() != nil {
		return
	}
	var reply fsm.Reply
	if err == nil {
		reply, err = p.Propose(ctx, c)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	snap = p.Snapshot()
	updated := snap.Standing(x.Namespace, x.Name)
	conflicted := sheaf.ClassOf(reply.Err) == sheaf.Conflict // another start came first, perhaps on other data
	switch {
	case ctx.Err() != nil || updated == nil:
	case err != nil && !conflicted:
		p.Logger.Warn("cannot start a standing job whose data changed", "namespace", x.Namespace, "job", x.Name, "error", err)
		j.Failed(err.Error(), time.Now())
	case c.Run != "" && !conflicted && snap.Run(sheaf.RunID(c.Run)) == nil && len(updated.Skipped) > 0:
		j.Failed(updated.Skipped[len(updated.Skipped)-1].Reason, time.Now())
	case c.Run != "" || len(c.Reads) > 0:
		j.Started()
		j.repoll = j.repoll || snap.HasUnread(updated) || conflicted || c.Skip != ""
	}
}

// decide surveys the inputs of a standing job. It returns the command that starts a run or records why there is none, or nil if there is
// nothing to log.
func (p *Poller) decide(ctx context.Context, snap *state.Snapshot, x *state.Standing, j *polledJob) (*fsm.StartStanding, error) {
	c := &fsm.StartStanding{Namespace: x.Namespace, Name: x.Name, Version: x.Version, Changed: true}
	newest, err := periodic.JobForRun(x.Job(), p.skew.Now(ctx))
	if err != nil {
		return p.pollFailed(x, j, err, c), nil
	}
	job, pinned := snap.PinNext(x, newest)
	var reads []string
	unread := false
	for _, id := range pinned {
		reads, unread = append(reads, string(id)), unread || slices.Contains(x.Unread, id)
	}
	result, err := p.survey(ctx, x, job, j)
	if err != nil {
		p.mu.Lock()
		failing := j.Failing(time.Now())
		p.mu.Unlock()
		if failing && len(pinned) > 0 { // a result that is lost must not block newer ones that can be read
			if _, newestErr := p.survey(ctx, x, newest, j); newestErr == nil && !sameResults(snap, job, newest) {
				c.Reads, c.Skip = reads, err.Error()
				return c, nil
			}
		}
		return p.pollFailed(x, j, err, c), nil
	}
	busy := p.Snapshot().HasLiveRun(x)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case result.notReady != "":
		j.NotReady(result.notReady, time.Now())
		if unread && result.empty && !sameResults(snap, job, newest) { // nor must an empty one
			c.Reads, c.Skip = reads, "no file matches the split"
			return c, nil
		}
	case j.Observe(x, result.digests, busy, time.Now()):
		c.Run, c.Home, c.Data = string(sheaf.NewRunID(x.Name)), p.home, result.encode()
		if c.JobJson, err = json.Marshal(job); err != nil {
			return nil, fmt.Errorf("encode the job: %w", err)
		}
		return c, nil
	case j.Pending():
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
	_, readsA, _ := snap.Pinned(*a) // a job that is missing a result reads none
	_, readsB, _ := snap.Pinned(*b)
	return slices.Equal(readsA, readsB)
}

// pollFailed records a failed survey. It completes and returns c if the log must record the failure.
func (p *Poller) pollFailed(x *state.Standing, j *polledJob, err error, c *fsm.StartStanding) *fsm.StartStanding {
	p.Logger.Debug("cannot poll the inputs of a standing job", "namespace", x.Namespace, "job", x.Name, "error", err)
	p.mu.Lock()
	defer p.mu.Unlock()
	j.node = ""
	if !j.Failed(err.Error(), time.Now()) {
		return nil
	}
	c.Skip, c.Failed = err.Error(), p.Snapshot().Level() >= level.Recovery
	return c
}
