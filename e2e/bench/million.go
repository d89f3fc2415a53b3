package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	millionPartitions = 1_000_000
	millionSlots      = 64
	millionRuns       = 5 // the client's growth differs between runs by more than its target

	serverGrowthTarget = 150 // MB, compared with before the run
	clientGrowthTarget = 5   // percent, over the last half

	// columnBytes is the maximum memory per partition on a server, everything included.
	columnBytes = 96

	memoryEvery = 50 * time.Millisecond
	settle      = 3 * time.Second // time after the start before the initial memory is measured
)

// million runs a million partitions that do nothing, on a server and a client as separate processes, and tracks the
// memory of each.
func (b *bench) million(ctx context.Context) error {
	runs := make([]*follower, max(1, b.scaled(millionRuns)))
	for i := range runs {
		var err error
		if runs[i], err = b.millionOnce(ctx); err != nil {
			return err
		}
	}
	slices.SortFunc(runs, func(x, y *follower) int { return cmp.Compare(x.clientGrowth(), y.clientGrowth()) })
	b.report(runs)
	return nil
}

func (b *bench) millionOnce(ctx context.Context) (*follower, error) {
	server, client, err := b.startPair(ctx, "", millionSlots, "")
	if err != nil {
		return nil, err
	}
	defer server.stop()
	defer client.stop()
	n := b.scaled(millionPartitions)
	job, err := server.job(ctx, "mock", n, "")
	if err != nil {
		return nil, err
	}
	if err := wait.Sleep(ctx, settle); err != nil {
		return nil, err
	}
	base, err := anonymous(server.PID())
	if err != nil {
		return nil, err
	}
	f := &follower{n: n, server: server.PID(), client: client.PID(), base: base}
	if f.took, err = server.runJob(ctx, job, watchPause, f.look); err != nil {
		return nil, err
	}
	return f, f.err
}

// follower samples the memory of server and client during a run.
type follower struct {
	n                 int
	server, client    int // processes
	last              time.Time
	took              time.Duration
	base, peak, atEnd int64 // of the server, in bytes
	clients           []sample
	clientPeak        int64
	err               error
}

func (f *follower) look(s sheaf.RunSummary) {
	over := s.Status.Terminal()
	if f.err != nil || !over && time.Since(f.last) < memoryEvery {
		return
	}
	f.last = time.Now()
	server, err := anonymous(f.server)
	if err != nil {
		f.err = err
		return
	}
	client, err := anonymous(f.client)
	if err != nil {
		f.err = err
		return
	}
	f.peak, f.atEnd = max(f.peak, server), server
	f.clientPeak = max(f.clientPeak, client)
	f.clients = append(f.clients, sample{done: float64(s.Partitions.Succeeded) / float64(f.n), memory: float64(client)})
}

// clientGrowth is in percent.
func (f *follower) clientGrowth() float64 {
	begin, end, _ := growth(f.clients, 0.5)
	return 100 * (end - begin) / begin
}

// report adds the figures of the middle one of runs, which are sorted by the client's growth.
func (b *bench) report(runs []*follower) {
	f := runs[len(runs)/2]
	base, took := f.base, f.took
	n := float64(f.n)
	b.add(Figure{
		What: "mock partitions of one run, server and client apart", Value: n / took.Seconds(), Unit: "/s",
		Detail: fmt.Sprintf("%s in %.1f s", amount(n, "partitions"), took.Seconds()),
	})
	b.add(Figure{
		Key: "P14.server", What: "the server's memory, growth to its peak", Value: megabytes(f.peak - base), Unit: "MB",
		Target: serverGrowthTarget, AtMost: true,
		Limit: n * columnBytes / (1 << 20), LimitWhat: fmt.Sprintf("%d bytes a partition", columnBytes),
		Detail: fmt.Sprintf("from %s to %s, %s at the end",
			amount(megabytes(base), "MB"), amount(megabytes(f.peak), "MB"), amount(megabytes(f.atEnd), "MB")),
	})
	begin, end, ok := growth(f.clients, 0.5)
	if !ok {
		b.note("the run was too short to tell how the client's memory grows")
		return
	}
	b.add(Figure{
		Key: "P14", What: "the client's memory, growth over the last half", Value: f.clientGrowth(), Unit: "%",
		Target: clientGrowthTarget, AtMost: true,
		Detail: fmt.Sprintf(
			"median of %d, from %.1f to %.1f %%; with its drivers, its floor from %s to %s by a line, at most %s, %d samples",
			len(runs), runs[0].clientGrowth(), runs[len(runs)-1].clientGrowth(),
			amount(begin/(1<<20), "MB"), amount(end/(1<<20), "MB"), amount(megabytes(f.clientPeak), "MB"), len(f.clients)),
	})
}

func megabytes(n int64) float64 { return float64(n) / (1 << 20) }
