package progress

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// delayPerState throttles polls of a large run, because each poll costs a few nanoseconds per partition.
const delayPerState = 100 * time.Nanosecond

// errLongLog stops a stream of records at a partition whose logs exceed one record. It is faster to read those directly.
var errLongLog = errors.New("the logs of the partition are long")

// endedPoller replaces [api.Client.Ended] for agents of 0.2.0 and earlier. It reports states, exit codes and logs.
type endedPoller struct {
	client *api.Client
	run    string
	each   func(api.Ended) error
	seen   []bool // by partition
}

// pollEnded calls each for every partition that ends, until the run has ended.
func pollEnded(ctx context.Context, c *api.Client, run string, each func(api.Ended) error) error {
	p := &endedPoller{client: c, run: run, each: each}
	var index uint64
	var retrier Retrier
	for {
		s, meta, err := c.Summary(ctx, run, api.Read{Index: index, Wait: lineRefresh})
		if err == nil {
			err = p.poll(ctx)
		}
		delay := max(pollInterval, time.Duration(len(p.seen))*delayPerState)
		switch {
		case err == nil && s.Status.Terminal():
			return nil
		case err == nil:
			index = meta.Index
			retrier.Reset()
		case sheaf.ClassOf(err) != sheaf.Unavailable || !retrier.Again(ctx):
			return cmp.Or(ctx.Err(), err)
		default:
			index, delay = 0, 0
		}
		if err := wait.Sleep(ctx, delay); err != nil {
			return err
		}
	}
}

// poll reports the partitions that have ended since the last call.
func (p *endedPoller) poll(ctx context.Context) error {
	states, _, err := p.client.Grid(ctx, p.run, api.Read{})
	if err != nil {
		return err
	}
	p.seen = append(p.seen, make([]bool, len(states)-len(p.seen))...)
	next := 0
	for {
		var ready sheaf.Ranges
		for ; next < len(states) && len(ready) < MaxRecordRanges; next++ {
			state := sheaf.PartitionState(states[next] - '0')
			if !p.seen[next] && state.Terminal() && state != sheaf.PartitionCancelled {
				ready = ready.Add(next)
			}
		}
		if len(ready) == 0 {
			return nil
		}
		err := p.client.Records(ctx, p.run, ready, true, func(r api.Record) error {
			p.seen[r.Partition] = true
			err := p.each(api.Ended{Partition: r.Partition, State: sheaf.PartitionState(states[r.Partition] - '0'), Attempt: r.Attempt,
				ExitCode: r.ExitCode, Stdout: r.Stdout, Stderr: r.Stderr, More: r.More})
			if err == nil && r.More {
				next = r.Partition + 1
				return errLongLog
			}
			return err
		})
		if err != nil && !errors.Is(err, errLongLog) {
			return err
		}
	}
}
