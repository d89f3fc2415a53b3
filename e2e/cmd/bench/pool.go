package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/sheaf"
)

const scaleUpTarget = 2000 // ms

// pool measures a run of one partition on a pool without nodes. The launcher starts a process, so its own time is next to nothing.
func (b *bench) pool(ctx context.Context) (err error) {
	a, err := b.startDev(ctx, "pool")
	if err != nil {
		return err
	}
	defer a.stop()
	job, err := a.parseNoopJob(ctx, "exec", 1, `command = "/bin/true"`)
	if err != nil {
		return err
	}
	job.Constraints = []sheaf.Constraint{{Attribute: "${node.class}", Operator: "=", Value: "pool"}}
	pool := sheaf.Pool{Name: "bench", Max: 1, Idle: sheaf.Duration(time.Second),
		Node: sheaf.PoolNode{Cores: 1, Memory: 1 << 30, Class: "pool"}}
	if err := a.api.PutPool(ctx, pool); err != nil {
		return err
	}
	list := filepath.Join(b.root, "launches")
	loop := launch.Loop{Client: a.api, Pool: pool.Name, OnEvent: func(launch.Event) {},
		NewLauncher: func(p sheaf.PoolStatus) (launch.Launcher, error) {
			node := launch.NodeFor(p, launch.Tokens(a.api, api.JoinTokenRequest{Pool: p.Name, TTL: sheaf.Duration(time.Hour)}))
			return &launch.Command{Node: node, ListScript: "cat " + phrase.ShellQuote(list) + " || true", StartScript: fmt.Sprintf(`
				token=$(cat); echo $SHEAF_LAUNCH running > %[1]s; printf %%s "$SHEAF_JOIN_CONFIG" > %[1]s.hcl
				(echo "$token" | %[2]s pool join -token-file - -config %[1]s.hcl $SHEAF_JOIN_ARGS || true; rm %[1]s) &`,
				phrase.ShellQuote(list), phrase.ShellQuote(b.binary))}, nil
		}}
	var times []float64
	for range max(1, b.scaled(starts)) {
		round, cancel := context.WithCancel(ctx)
		stopped := make(chan error, 1)
		go func() { stopped <- loop.Run(round); cancel() }()
		var elapsed time.Duration
		err := harness.Poll(round, harness.PollInterval, func() (bool, error) {
			p, err := a.api.Pool(round, pool.Name)
			return p.Report != nil, err
		})
		if err == nil {
			elapsed, err = a.runJob(round, job, watchInterval, nil)
		}
		cancel()
		if err = errors.Join(<-stopped, err); err != nil {
			return err
		}
		times = append(times, milliseconds(elapsed))
		if err := harness.Poll(ctx, harness.PollInterval, func() (bool, error) {
			_, err := os.Stat(list)
			return err != nil, nil
		}); err != nil {
			return fmt.Errorf("wait for the idle node to leave: %w", err)
		}
	}
	slices.Sort(times)
	b.add(Figure{Key: "pool", Name: "one partition on a pool without nodes", Value: quantile(times, 0.5), Unit: "ms",
		Target: b.timeTarget(scaleUpTarget),
		AtMost: true})
	return nil
}
