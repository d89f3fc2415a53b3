package progress

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxHeldBytes bounds the logs that wait in memory for an earlier partition. Further ones are spooled, or read again at their turn.
	maxHeldBytes = 64 << 20
	// liveDelay is how long the first unfinished partition runs before its output is followed. Following costs more than a
	// short task does.
	liveDelay = 50 * time.Millisecond
	// maxBatch bounds the partitions that wait for Prefetch.
	maxBatch = 256
	// remainingTimeout bounds the requests for long logs after an error or an interrupt.
	remainingTimeout = 2 * time.Second
)

// Follower delivers the ended partitions of a run and their output. Its callbacks are never called concurrently, and an error of
// one of them ends Follow.
type Follower struct {
	Client *api.Client
	Run    string

	Unordered bool // deliver output as partitions end, not by index
	Live      bool // deliver the output of the first unfinished partition while it runs; only for runs without retries
	// HoldStdout limits Live to stderr. A partition that loses its node runs again, and would repeat its stdout.
	HoldStdout bool

	// Prefetch, if set, receives several ended partitions before Ended receives each of them. It may be called during Output.
	Prefetch func(context.Context, []api.Ended)
	// FetchFiles, if set, receives a partition that has not failed, just before Ended. It returns the attempt whose files it has got,
	// which is another one if the partition has run again. Then it is called again with that, so that files and logs belong together.
	FetchFiles func(context.Context, api.Ended) (attempt uint32)
	// Ended, if set, receives each partition as soon as it has ended.
	Ended func(api.Ended) error
	// Output receives all output, partition by partition. It must not keep data.
	Output func(partition int, stderr bool, data []byte) error
	// Printed, if set, receives a partition after its last output. It may lack the logs.
	Printed func(api.Ended) error
	// BeforeLongLog, if set, is called before a long log is copied.
	BeforeLongLog func()
	// Spool, if set, returns the prefix of temporary files. Logs that do not fit in memory are saved there before Prefetch and Ended.
	Spool       func() (prefix string, err error)
	spoolPrefix string

	mu        sync.Mutex // held during callbacks, and for the fields below
	next      int        // the first partition that is not printed
	held      map[int]*heldPartition
	heldBytes int
	live      [2]int64           // bytes of stdout and stderr of next that were delivered while it ran
	stopLive  context.CancelFunc // nil unless next is being followed
}

// The indexes of a partition's logs in arrays of two.
const (
	stdoutLog = iota
	stderrLog
)

// heldPartition is a partition that waits for an earlier one. It is small, because millions may wait.
type heldPartition struct {
	rest      *api.Ended // only if it failed, or has logs in memory
	startedMs int64
	peakKiB   uint32
	cpuMs     uint32
	duration  uint32
	attempt   uint32
	exitCode  int16
	state     sheaf.PartitionState
	more      bool
}

func newHeldPartition(e api.Ended) *heldPartition {
	return &heldPartition{
		startedMs: e.Started.UnixMilli(),
		peakKiB:   uint32(e.PeakMem >> 10),
		cpuMs:     uint32(e.CPUMs),
		duration:  uint32(e.DurationMs),
		attempt:   e.Attempt,
		exitCode:  int16(e.ExitCode),
		state:     e.State,
		more:      e.More,
	}
}

func (h *heldPartition) ended(partition int) api.Ended {
	if h.rest != nil {
		return *h.rest
	}
	return api.Ended{
		Partition:  partition,
		Started:    time.UnixMilli(h.startedMs).UTC(),
		PeakMem:    int64(h.peakKiB) << 10,
		CPUMs:      int64(h.cpuMs),
		DurationMs: int64(h.duration),
		Attempt:    h.attempt,
		ExitCode:   int(h.exitCode),
		State:      h.state,
		More:       h.more,
	}
}

// Follow returns when all partitions have ended or the run was stopped, and everything is delivered. After an error, it still delivers the
// output of the partitions that Ended has received.
func (f *Follower) Follow(parent context.Context) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	f.held = map[int]*heldPartition{}
	liveCtx, endLive := context.WithCancel(ctx)
	var live sync.WaitGroup
	if f.Live && !f.Unordered {
		live.Go(func() { f.runLive(liveCtx, cancel) })
	}
	add := func(e api.Ended) error { return f.add(ctx, e) }
	var err error
	if f.Prefetch == nil && f.Spool == nil {
		err = f.ended(ctx, add)
	} else {
		err = f.stream(ctx, add)
	}
	endLive()
	live.Wait()
	for err == nil && ctx.Err() == nil && len(f.held) > 0 { // the partitions between them were cancelled
		f.advance()
		err = f.printHeld(ctx)
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if !errors.As(err, new(stdoutError)) {
		f.printRemaining(ctx)
	}
	return err
}

// printRemaining prints the partitions that still wait for an earlier one after an error or an interrupt. Their work is done, so no later
// command would show their stderr.
func (f *Follower) printRemaining(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), remainingTimeout)
	defer cancel()
	for _, partition := range slices.Sorted(maps.Keys(f.held)) {
		f.advance()
		_ = f.print(ctx, f.held[partition].ended(partition)) // a long log may be gone with its agent
	}
}

// stream passes the ended partitions to add. Those that end while a batch is being fetched form the next one.
func (f *Follower) stream(ctx context.Context, add func(api.Ended) error) error {
	group, ctx := errgroup.WithContext(ctx)
	queue := make(chan api.Ended, maxBatch)
	var streamErr error // the partitions before it are still delivered
	group.Go(func() error {
		defer close(queue)
		streamErr = f.ended(ctx, func(e api.Ended) error {
			select {
			case queue <- e:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		return nil
	})
	group.Go(func() error {
		for first := range queue {
			batch := []api.Ended{first}
			for waiting, long := len(queue), 0; waiting > 0 && long < maxSpools; waiting-- { // long logs would delay the whole batch
				batch = append(batch, <-queue)
				if batch[len(batch)-1].More {
					long++
				}
			}
			if err := f.spoolLongLogs(ctx, batch); err != nil {
				return err
			}
			if f.Prefetch != nil {
				f.Prefetch(ctx, batch)
			}
			for _, e := range batch {
				if err := add(e); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err := group.Wait(); err != nil {
		return err
	}
	return streamErr
}

func (f *Follower) add(ctx context.Context, e api.Ended) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.fetchFiles(ctx, &e); err != nil {
		return err
	}
	if f.Ended != nil {
		if err := f.Ended(e); err != nil {
			return err
		}
	}
	if !f.Unordered && e.Partition != f.next {
		f.hold(ctx, e)
		return nil
	}
	err := f.print(ctx, e)
	if err != nil || f.Unordered {
		return err
	}
	f.advance()
	return f.printHeld(ctx)
}

func (f *Follower) hold(ctx context.Context, e api.Ended) {
	size := len(e.Stdout) + len(e.Stderr)
	if size > 0 && f.heldBytes+size > maxHeldBytes {
		if f.Spool != nil && !e.More {
			_ = f.spool(ctx, e) // after an error, they are read from the node
		}
		e.Stdout, e.Stderr, e.More = nil, nil, true
		size = 0
	}
	h := newHeldPartition(e)
	if size > 0 || e.State == sheaf.PartitionFailed {
		rest := e
		rest.Trace = nil
		h.rest = &rest
	}
	f.held[e.Partition] = h
	f.heldBytes += size
}

// printHeld prints the partitions whose turn has come.
func (f *Follower) printHeld(ctx context.Context) error {
	for h := f.held[f.next]; h != nil; h = f.held[f.next] {
		e := h.ended(f.next)
		delete(f.held, f.next)
		f.heldBytes -= len(e.Stdout) + len(e.Stderr)
		if err := f.print(ctx, e); err != nil {
			return err
		}
		f.advance()
	}
	return nil
}

// advance moves on to the next partition.
func (f *Follower) advance() {
	if f.stopLive != nil {
		f.stopLive()
	}
	f.next++
	f.live, f.stopLive = [2]int64{}, nil
}

// print delivers the output of an ended partition that was not delivered live.
func (f *Follower) print(ctx context.Context, e api.Ended) error {
	if e.More && f.BeforeLongLog != nil {
		f.BeforeLongLog()
	}
	for i, data := range [2][]byte{e.Stdout, e.Stderr} {
		var offset int64
		if e.Attempt == 1 {
			offset = f.live[i]
		}
		if offset < int64(len(data)) {
			if err := f.Output(e.Partition, i == stderrLog, data[offset:]); err != nil {
				return err
			}
		}
		if e.More {
			o := api.LogOptions{Attempt: e.Attempt, Stderr: i == stderrLog, Offset: max(offset, int64(len(data)))}
			if err := f.copyLog(ctx, e.Partition, o); err != nil {
				return err
			}
		}
	}
	if e.More {
		f.unspool(e.Partition)
	}
	if f.Printed == nil {
		return nil
	}
	return f.Printed(e)
}

func (f *Follower) log(partition int, o api.LogOptions) Log {
	return Log{Client: f.Client, Run: f.Run, Partition: partition, Options: o}
}

// copyLog delivers the rest of a log.
func (f *Follower) copyLog(ctx context.Context, partition int, o api.LogOptions) error {
	output := writerFunc(func(data []byte) error { return f.Output(partition, o.Stderr, data) })
	if spooled := f.openSpooled(partition, o); spooled != nil {
		return copyAndClose(output, spooled)
	}
	log := f.log(partition, o)
	log.Resume = true
	return log.CopyTo(ctx, output)
}

// runLive follows the logs of each partition that stays the first unfinished one for liveDelay.
func (f *Follower) runLive(ctx context.Context, fail context.CancelCauseFunc) {
	var followers sync.WaitGroup
	defer followers.Wait()
	previous := 0
	for wait.Sleep(ctx, liveDelay) == nil {
		f.mu.Lock()
		partition := f.next
		if partition == previous && f.stopLive == nil {
			partitionCtx, stop := context.WithCancel(ctx)
			f.stopLive = stop
			if !f.HoldStdout {
				followers.Go(func() { f.followLive(partitionCtx, partition, stdoutLog, fail) })
			}
			followers.Go(func() { f.followLive(partitionCtx, partition, stderrLog, fail) })
		}
		previous = f.next
		f.mu.Unlock()
	}
}

// followLive delivers a log of the first attempt of a running partition. What it misses is delivered when the partition has ended.
func (f *Follower) followLive(ctx context.Context, partition, stream int, fail context.CancelCauseFunc) {
	o := api.LogOptions{Attempt: 1, Stderr: stream == stderrLog, Follow: true}
	deliver := func(data []byte) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		o.Offset += int64(len(data))
		f.live[stream] = o.Offset
		err := f.Output(partition, o.Stderr, data)
		if err != nil {
			fail(err)
		}
		return err
	}
	for f.log(partition, o).CopyTo(ctx, writerFunc(deliver)) != nil { // the attempt may not have started
		if wait.Sleep(ctx, liveDelay) != nil {
			return
		}
	}
}
