package progress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// stallDelay is how long the stream of partitions is silent before the follower checks whether it waits for a lost node.
const stallDelay = 3 * time.Second

// maxSpools is how many long logs are fetched concurrently, to hide the round trips to a distant cluster.
const maxSpools = 16

// prepareSpool sets spoolPrefix at its first use.
func (f *Follower) prepareSpool() (err error) {
	if f.spoolPrefix == "" {
		f.spoolPrefix, err = f.Spool()
	}
	return err
}

// spoolLongLogs spools the long logs of partitions concurrently. From the first error on it takes one after the other, because each
// may have to run again.
func (f *Follower) spoolLongLogs(ctx context.Context, batch []api.Ended) error {
	if f.Spool == nil || !slices.ContainsFunc(batch, func(e api.Ended) bool { return e.More }) {
		return nil
	}
	spooled := make([]bool, len(batch))
	var failed atomic.Bool
	failed.Store(f.prepareSpool() != nil)
	var group errgroup.Group
	group.SetLimit(maxSpools)
	for i, e := range batch {
		if !e.More || failed.Load() {
			continue
		}
		group.Go(func() error {
			spooled[i] = f.spool(ctx, e) == nil
			if !spooled[i] {
				failed.Store(true)
			}
			return nil
		})
	}
	_ = group.Wait() // spooled has the results
	for i := range batch {
		if spooled[i] {
			continue
		}
		if err := f.spoolOrRepeat(ctx, &batch[i]); err != nil {
			return err
		}
	}
	return nil
}

// spoolName returns the file that has a whole log of a partition until it is printed.
func (f *Follower) spoolName(partition int, stderr bool) string {
	return f.spoolPrefix + strconv.Itoa(partition) + "-" + strconv.FormatBool(stderr)
}

// spool saves the logs of a partition, so that they outlast its node. After an error they are read from the node at their turn.
func (f *Follower) spool(ctx context.Context, e api.Ended) error {
	if err := f.prepareSpool(); err != nil {
		return err
	}
	for i, head := range [2][]byte{e.Stdout, e.Stderr} {
		if err := f.spoolLog(ctx, e, i == stderrLog, head); err != nil {
			f.unspool(e.Partition)
			return err
		}
	}
	return nil
}

func (f *Follower) spoolLog(ctx context.Context, e api.Ended, stderr bool, head []byte) error {
	file, err := os.OpenFile(f.spoolName(e.Partition, stderr), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(head)
	if err == nil && e.More {
		rest := api.LogOptions{Attempt: e.Attempt, Stderr: stderr, Offset: int64(len(head))}
		err = f.log(e.Partition, rest).CopyTo(ctx, file)
	}
	return errors.Join(err, file.Close())
}

func (f *Follower) unspool(partition int) {
	if f.spoolPrefix != "" {
		_ = os.Remove(f.spoolName(partition, false)) // otherwise it goes with its directory
		_ = os.Remove(f.spoolName(partition, true))
	}
}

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
		f.updateAttempt(ctx, e, s.Partitions.Total)
	}
	return nil
}

// updateAttempt replaces e if a later attempt of its partition has ended. After an error e stays, and reading its logs fails again.
func (f *Follower) updateAttempt(ctx context.Context, e *api.Ended, partitions int) {
	others := sheaf.Ranges{{First: 0, Last: e.Partition - 1}, {First: e.Partition + 1, Last: partitions - 1}} // either may be empty
	_ = f.Client.Ended(ctx, f.Run, api.EndedOptions{Skip: others}, func(latest api.Ended) error {
		if latest.Partition == e.Partition && latest.Attempt != e.Attempt {
			*e = latest
			e.More = true
		}
		return nil
	})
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

// OpenLog opens a log of a partition that has ended, from the spool if it is there. Only the callbacks may call it.
func (f *Follower) OpenLog(ctx context.Context, partition int, o api.LogOptions) (io.ReadCloser, error) {
	if spooled := f.openSpooled(partition, o); spooled != nil {
		return spooled, nil
	}
	return f.log(partition, o).Open(ctx)
}

// openSpooled returns nil if a log is not in the spool.
func (f *Follower) openSpooled(partition int, o api.LogOptions) io.ReadCloser {
	if f.spoolPrefix == "" {
		return nil
	}
	file, err := os.Open(f.spoolName(partition, o.Stderr))
	if err != nil {
		return nil
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(file, o.Offset, math.MaxInt64-o.Offset), file}
}
