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

	sampleInterval = 50 * time.Millisecond
	settleTime     = 3 * time.Second // time after the start before the initial memory is measured
)

// million runs a million partitions that do nothing, on a server and a client as separate processes, and tracks the
// memory of each.
func (b *bench) million(ctx context.Context) error {
	runs := make([]*memorySampler, max(1, b.scaled(millionRuns)))
	for i := range runs {
		var err error
		if runs[i], err = b.millionOnce(ctx); err != nil {
			return err
		}
	}
	slices.SortFunc(runs, func(x, y *memorySampler) int { return cmp.Compare(x.clientGrowth(), y.clientGrowth()) })
	b.addMemoryFigures(runs)
	return nil
}

func (b *bench) millionOnce(ctx context.Context) (*memorySampler, error) {
	server, client, err := b.startPair(ctx, "", millionSlots, "")
	if err != nil {
		return nil, err
	}
	defer server.stop()
	defer client.stop()
	n := b.scaled(millionPartitions)
	job, err := server.parseNoopJob(ctx, "mock", n, "")
	if err != nil {
		return nil, err
	}
	if err := wait.Sleep(ctx, settleTime); err != nil {
		return nil, err
	}
	base, err := anonymousPSS(server.PID())
	if err != nil {
		return nil, err
	}
	f := &memorySampler{n: n, server: server.PID(), client: client.PID(), base: base}
	if f.elapsed, err = server.runJob(ctx, job, watchInterval, f.observe); err != nil {
		return nil, err
	}
	return f, f.err
}

// memorySampler samples the memory of server and client during a run.
type memorySampler struct {
	n                 int
	server, client    int // processes
	last              time.Time
	elapsed           time.Duration
	base, peak, atEnd int64 // of the server, in bytes
	clients           []sample
	clientPeak        int64
	err               error
}

func (f *memorySampler) observe(s sheaf.RunSummary) {
	over := s.Status.Terminal()
	if f.err != nil || !over && time.Since(f.last) < sampleInterval {
		return
	}
	f.last = time.Now()
	server, err := anonymousPSS(f.server)
	if err != nil {
		f.err = err
		return
	}
	client, err := anonymousPSS(f.client)
	if err != nil {
		f.err = err
		return
	}
	f.peak, f.atEnd = max(f.peak, server), server
	f.clientPeak = max(f.clientPeak, client)
	f.clients = append(f.clients, sample{done: float64(s.Partitions.Succeeded) / float64(f.n), memory: float64(client)})
}

// clientGrowth is in percent.
func (f *memorySampler) clientGrowth() float64 {
	begin, end, _ := growth(f.clients, 0.5)
	return 100 * (end - begin) / begin
}

// addMemoryFigures adds the figures of the middle one of runs, which are sorted by the client's growth.
func (b *bench) addMemoryFigures(runs []*memorySampler) {
	f := runs[len(runs)/2]
	base, elapsed := f.base, f.elapsed
	n := float64(f.n)
	b.add(Figure{
		Name: "mock partitions of one run, server and client apart", Value: n / elapsed.Seconds(), Unit: "/s",
		Detail: fmt.Sprintf("%s in %.1f s", formatAmount(n, "partitions"), elapsed.Seconds()),
	})
	b.add(Figure{
		Key: "mock.server", Name: "the server's memory, growth to its peak", Value: megabytes(f.peak - base), Unit: "MB",
		Target: serverGrowthTarget, AtMost: true,
		Limit: n * columnBytes / (1 << 20), LimitName: fmt.Sprintf("%d bytes a partition", columnBytes),
		Detail: fmt.Sprintf("from %s to %s, %s at the end",
			formatAmount(megabytes(base), "MB"), formatAmount(megabytes(f.peak), "MB"), formatAmount(megabytes(f.atEnd), "MB")),
	})
	begin, end, ok := growth(f.clients, 0.5)
	if !ok {
		b.logf("the run was too short to measure the client's memory growth")
		return
	}
	b.add(Figure{
		Key: "mock.client", Name: "the client's memory, growth over the last half", Value: f.clientGrowth(), Unit: "%",
		Target: clientGrowthTarget, AtMost: true,
		Detail: fmt.Sprintf(
			"median of %d, from %.1f to %.1f %%; with its drivers, its floor from %s to %s by a line, at most %s, %d samples",
			len(runs), runs[0].clientGrowth(), runs[len(runs)-1].clientGrowth(),
			formatAmount(begin/(1<<20), "MB"), formatAmount(end/(1<<20), "MB"), formatAmount(megabytes(f.clientPeak), "MB"),
			len(f.clients)),
	})
}

func megabytes(n int64) float64 { return float64(n) / (1 << 20) }
