package progress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// stallDelay is how long the stream of partitions is silent before the follower checks whether it waits for a lost node.
const stallDelay = 3 * time.Second

// spoolOrRepeat spools the long logs of a partition. If their node is lost before that, the partition runs again, and e is replaced by
// the new attempt. Other errors are ignored, because the logs can still be read from the node when they are printed.
func (f *Follower) spoolOrRepeat(ctx context.Context, e *api.Ended) error {
	var retrier Retrier
	for e.More {
		err := f.spool(ctx, *e)
		_, isLocal := errors.AsType[*fs.PathError](err)
		isLost := sheaf.ClassOf(err) == sheaf.Unavailable || sheaf.ClassOf(err) == sheaf.NotFound
		if isLocal || !isLost {
			return nil
		}
		if e.State == sheaf.PartitionFailed { // it does not run again
			e.More = false
			e.Stderr = fmt.Appendf(e.Stderr, "\n[the rest of the logs of this failed task is missing: %v]\n", err)
			return nil
		}
		s, running := RepeatLost(ctx, f.Client, f.Run)
		if running {
			retrier.Reset()
		}
		if s.Status == sheaf.RunCancelled || !retrier.Again(ctx) {
			return cmp.Or(ctx.Err(), err)
		}
		if s.Partitions.Total > 0 { // otherwise the summary was unavailable
			f.updateAttempt(ctx, e, s.Partitions.Total)
		}
	}
	return nil
}

// fetchFiles has the files of a partition fetched. If they are those of another attempt, that replaces e.
func (f *Follower) fetchFiles(ctx context.Context, e *api.Ended) error {
	var retrier Retrier
	for f.FetchFiles != nil && e.State != sheaf.PartitionFailed && f.FetchFiles(ctx, *e) != e.Attempt {
		s, err := Summary(ctx, f.Client, f.Run)
		if err != nil {
			return err
		}
		if f.updateAttempt(ctx, e, s.Partitions.Total) {
			retrier.Reset()
		} else if !retrier.Again(ctx) {
			return cmp.Or[error](ctx.Err(), sheaf.Unavailable.Errorf("partition %d ran again, and its logs are unavailable", e.Partition))
		}
		if f.Spool != nil {
			if err := f.spoolOrRepeat(ctx, e); err != nil {
				return err
			}
		}
	}
	return nil
}

// updateAttempt replaces e if a later attempt of its partition has ended, and reports that. After an error e stays.
func (f *Follower) updateAttempt(ctx context.Context, e *api.Ended, partitions int) bool {
	before := e.Attempt
	others := sheaf.Ranges{{First: 0, Last: e.Partition - 1}, {First: e.Partition + 1, Last: partitions - 1}} // either may be empty
	read := func(ctx context.Context, logs bool) {
		_ = f.Client.Ended(ctx, f.Run, api.EndedOptions{Skip: others, Logs: logs}, func(latest api.Ended) error {
			if latest.Partition == e.Partition && latest.Attempt != before {
				*e = latest
				e.More = e.More || !logs
			}
			return nil
		})
	}
	if read(ctx, false); e.Attempt == before {
		return false
	}
	f.unspool(e.Partition)
	// The trace comes only with the logs. That stream stalls if the new node is lost too.
	ctx, cancel := context.WithTimeout(ctx, goneAfter)
	defer cancel()
	read(ctx, true)
	return true
}

// RepeatLost retries the partitions whose outputs are lost, and reports whether the run continues. Without it, a run would wait minutes
// for their node, and one that has ended would not repeat them. A run that was stopped, or is being stopped, is left alone.
func RepeatLost(ctx context.Context, client *api.Client, run string) (s sheaf.RunSummary, running bool) {
	s, _, err := client.Summary(ctx, run, api.Read{})
	if err != nil {
		return s, false
	}
	running = !s.Status.Terminal()
	endedEarly := !running && countEnded(s) < s.Partitions.Total
	if s.Held || s.Status == sheaf.RunCancelled || endedEarly {
		return s, running
	}
	_, err = client.Retry(ctx, run, api.RetryRequest{Lost: true}) // it fails until the node counts as down
	return s, running || err == nil
}

func countEnded(s sheaf.RunSummary) int {
	return s.Partitions.Succeeded + s.Partitions.Failed + s.Partitions.Reused
}

// ended streams the partitions with their logs. The stream stalls at a partition whose node is lost. With Spool, a watchdog retries it.
func (f *Follower) ended(ctx context.Context, each func(api.Ended) error) error {
	var steps atomic.Int64 // incremented before and after each partition, so it is odd while one is handled
	var watchdog sync.WaitGroup
	defer watchdog.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if f.Spool != nil {
		watchdog.Go(func() { f.watchStalls(ctx, &steps) })
	}
	return f.Client.Ended(ctx, f.Run, api.EndedOptions{Logs: true, AwaitAgent: awaitCluster}, func(e api.Ended) error {
		steps.Add(1)
		defer steps.Add(1)
		return each(e)
	})
}

// watchStalls retries lost partitions if the stream is idle although more partitions have ended than it has delivered.
func (f *Follower) watchStalls(ctx context.Context, steps *atomic.Int64) {
	for {
		before := steps.Load()
		if wait.Sleep(ctx, stallDelay) != nil {
			return
		}
		if before%2 == 1 || steps.Load() != before {
			continue
		}
		s, _, err := f.Client.Summary(ctx, f.Run, api.Read{})
		if err == nil && int64(countEnded(s)) > steps.Load()/2 {
			RepeatLost(ctx, f.Client, f.Run)
		}
	}
}
