package copies

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/place/outbucket"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// reportInterval is the minimum time between two reports, so that short tasks share one.
	reportInterval = 20 * time.Millisecond
	// maxReported bounds the partitions of one report.
	maxReported = 5000
	// reportRetryDelay is the delay after a report has found no leader.
	reportRetryDelay = time.Second
	// busyInterval is the time between two reports that the command is busy. Nodes stop waiting for one that is silent for long.
	busyInterval = 30 * time.Second
	// lastReportTimeout bounds the reports at the end of the command. Without them, nodes only keep more.
	lastReportTimeout = 2 * time.Second
)

// reporter tells the cluster which outputs the command has dealt with. Until then they count as waiting, and nodes keep them.
type reporter struct {
	client      *api.Client
	run         sheaf.RunID
	destination string
	isTemporary bool
	uploads     *outbucket.Queue // nil without a bucket
	// isFetching is set during downloads. A command that only waits, as for a lost output, must not hold back the task that it waits for.
	isFetching atomic.Bool

	wake  chan struct{}
	stop  context.CancelFunc
	ended chan struct{}

	mu           sync.Mutex
	placed, kept []int // not reported yet
	count        int   // of all that were placed
}

// start reports in the background, also after ctx is done. close must follow.
func (r *reporter) start(ctx context.Context) {
	r.wake, r.ended = make(chan struct{}, 1), make(chan struct{})
	ctx, r.stop = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(r.ended)
		for ticks := time.Tick(busyInterval); ctx.Err() == nil; {
			select {
			case <-ticks:
				if r.isFetching.Load() || r.uploads != nil && r.uploads.Len() > 0 {
					_ = r.client.Placed(ctx, string(r.run), api.PlacedRequest{}) // the next one may arrive
				}
			case <-r.wake:
				_ = wait.Sleep(ctx, r.flush(ctx)) // the loop checks ctx
			case <-ctx.Done():
			}
		}
	}()
}

func (r *reporter) add(partition int, isPlaced bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if isPlaced {
		r.placed, r.count = append(r.placed, partition), r.count+1
	} else {
		r.kept = append(r.kept, partition)
	}
	wait.Notify(r.wake)
}

// flush sends what waits, and returns the delay until the next call.
func (r *reporter) flush(ctx context.Context) time.Duration {
	if !r.send(ctx, &r.placed, r.destination) || !r.send(ctx, &r.kept, "") {
		wait.Notify(r.wake)
		return reportRetryDelay
	}
	return reportInterval
}

// send reports the partitions of a list, and removes them from it. It returns false if it should be repeated.
func (r *reporter) send(ctx context.Context, list *[]int, to string) bool {
	for {
		r.mu.Lock()
		batch := slices.Clone((*list)[:min(len(*list), maxReported)])
		r.mu.Unlock()
		if len(batch) == 0 {
			return true
		}
		var ranges sheaf.Ranges
		for _, partition := range slices.Sorted(slices.Values(batch)) {
			ranges = ranges.Add(partition)
		}
		err := r.client.Placed(ctx, string(r.run), api.PlacedRequest{Partitions: ranges.String(), To: to, Drop: r.isTemporary})
		if class := sheaf.ClassOf(err); err != nil && (class == sheaf.Unavailable || class == sheaf.NotLeader || ctx.Err() != nil) {
			return false
		}
		r.mu.Lock() // repeating would not cure any other error
		*list = (*list)[len(batch):]
		r.mu.Unlock()
	}
}

// close sends the last reports, and returns how many partitions were placed.
func (r *reporter) close() int {
	r.stop()
	<-r.ended
	if !r.isTemporary {
		ctx, cancel := context.WithTimeout(context.Background(), lastReportTimeout)
		defer cancel()
		r.flush(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.count
}
