package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/internal/netfs/netfstest"
)

const (
	roundTripsTarget = 2.5
	roundTripTasks   = 512
	// fileRoundTrip is so long that the CPU hardly counts.
	fileRoundTrip = 25 * time.Millisecond
)

// roundTrips measures how many round trips to a file server each task adds to a run. The home is on a local disk. It needs root.
func (b *bench) roundTrips(ctx context.Context) (err error) {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	tasks := b.scaled(roundTripTasks)
	if _, err := s.measure(ctx, fmt.Sprintf("mkdir -p client server/{in,xargs} && seq %d | split -l1 - server/in/", tasks)); err != nil {
		return err
	}
	options := netfstest.Options{Caches: true, RoundTrip: fileRoundTrip}
	unmount, err := options.Mount(filepath.Join(s.dir, "server"), filepath.Join(s.dir, "client"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unmount()) }()
	trips := map[string]float64{}
	for _, c := range []struct{ out, line string }{
		{"xargs", "ls in | xargs -P64 -I{} cp in/{} xargs/{}"},
		{"plain", "../agent run -j64 'in/*' -o plain -- cp {} {out}"},
		{"resume", "../agent run -j64 'in/*' -o resume -resume -- cp {} {out}"},
	} {
		cost, err := s.measure(ctx, fmt.Sprintf("cd client && %s && diff -x '.*' ../server/{in,%s}", c.line, c.out))
		if err != nil {
			return err
		}
		trips[c.out] = cost.wall.Seconds() / fileRoundTrip.Seconds() / float64(tasks)
	}
	b.add(Figure{Key: "nfs.trips", Name: "agent run -j64 on a file server: sequential round trips a task", Value: trips["plain"],
		Unit: "trips", Target: roundTripsTarget, AtMost: true, Limit: trips["xargs"], LimitName: "xargs",
		Detail: fmt.Sprintf("%d files copied, %s a round trip; %.1f with -resume", tasks, fileRoundTrip, trips["resume"])})
	return nil
}
