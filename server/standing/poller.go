package standing

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/standing/chain"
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
	// FindReader returns a node that can read all inputs of a job.
	FindReader func(job *sheaf.Job) (sheaf.NodeID, error)
	// Grant returns a token that allows a node to read the result of a run.
	Grant      func(*sheaf.Node, sheaf.RunID) []byte
	Federation Federation // nil if the region belongs to none
	// OutputsGrace is how long a node may be down before its results count as lost.
	OutputsGrace time.Duration
}

// Poller polls the inputs of jobs with a trigger, and starts a run when they have changed.
type Poller struct {
	control.Loop
	skew    *clock.SkewDetector
	cluster Cluster
	home    string // name of this region in its federation, or ""

	mu       sync.Mutex // also guards each polledJob
	jobs     map[jobKey]*polledJob
	watchers map[jobKey]map[*polledJob]bool // the jobs whose plans depend on a job, or on clusterKey
	polling  int                            // number of polls in flight
}

type jobKey struct{ namespace, name string }

// polledJob is a standing job with a trigger.
type polledJob struct {
	*trigger.Job
	key         jobKey
	request     *chain.Request           // of its latest plan; nil if that watches nothing
	updated     time.Time                // when a changed version was submitted to this leader
	node        sheaf.NodeID             // listed the inputs last; on another node, files may have other times
	replies     map[string]nodeReplies   // the last of each node, if all list the inputs; by the names of those
	cursor      chain.Cursor             // of its latest plan
	problems    map[string]*sliceProblem // by the key of the slice
	corrections corrections
	polling     bool
	repoll      bool // something happened during the poll
}

// NewPoller returns a poller that knows the standing jobs in the state.
func NewPoller(env control.Env, skew *clock.SkewDetector, cluster Cluster) *Poller {
	p := &Poller{
		Loop: control.NewLoop(env), skew: skew, cluster: cluster, jobs: map[jobKey]*polledJob{},
		watchers: map[jobKey]map[*polledJob]bool{},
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
	switch {
	case job.Trigger == nil:
		p.remove(key)
	case j == nil:
		p.jobs[key] = &polledJob{Job: trigger.New(x, job, submitted, time.Now()), key: key}
	default:
		j.Update(x, job)
		j.node, j.replies, j.updated, j.problems = "", nil, time.Now(), nil
	}
}

// remove forgets a job. p.mu is held.
func (p *Poller) remove(key jobKey) {
	if j := p.jobs[key]; j != nil {
		p.setRequest(j, chain.Request{})
		delete(p.jobs, key)
	}
}

// pollAfter schedules a poll of a job, which may be nil. p.mu is held.
func (p *Poller) pollAfter(j *polledJob, delay time.Duration) {
	if j != nil {
		j.repoll = j.polling
		j.Wake(time.Now().Add(delay))
		p.Wake()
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

// acquire returns jobs that are due, and marks them as being polled. next is the time until another one is due; 0 if that depends on an
// event.
func (p *Poller) acquire() (due []*polledJob, next time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for _, j := range p.jobs {
		if p.polling >= maxConcurrentPolls {
			return due, 0 // release wakes the loop
		}
		if j.polling || j.Next().IsZero() {
			continue
		}
		if delay := j.Next().Sub(now); delay > 0 {
			next = scheduler.Sooner(next, delay)
			continue
		}
		p.polling++
		j.polling, j.repoll = true, false
		due = append(due, j)
	}
	return due, next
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
		due, next := p.acquire()
		for _, j := range due {
			polls.Go(func() {
				defer p.release(j)
				p.poll(ctx, j)
			})
		}
		return next, wait.Sleep(ctx, scanInterval)
	})
}
