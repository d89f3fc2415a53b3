package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	pageRuns       = 100_000
	pagePartitions = 1_000_000
	pageLoads      = 3 // loads of each view
	// pageWatchDuration is the interval at which Go collects a quiet heap. A shorter time has one such collection or none, by chance.
	pageWatchDuration = 2 * time.Minute

	paintTarget      = 1000 // ms
	gridTarget       = 300  // ms
	pageMemoryTarget = 200  // MB
	pagesCPUTarget   = 5    // % of a core
)

// pageLoad is a measurement of e2e/page/measure.mjs, in ms and MB.
type pageLoad struct {
	Path                       string
	Paint, First, Grid, Memory float64
}

// page measures the web page in Chromium, with many runs and one large run that still changes.
func (b *bench) page(ctx context.Context) error {
	server, client, err := b.startPair(ctx, keepAllRuns, millionSlots, "")
	if err != nil {
		return err
	}
	defer server.stop()
	defer client.stop()
	runs, partitions := b.scaled(pageRuns), b.scaled(pagePartitions)
	id, err := server.fillForPage(ctx, runs, partitions)
	if err != nil {
		return err
	}
	loads, err := b.browse(ctx, server, nil, "paint", id, strconv.Itoa(partitions), strconv.Itoa(runs+1))
	if err != nil {
		return err
	}
	withoutPages, err := b.cpuDuringRetries(ctx, server, id)
	if err != nil {
		return err
	}
	var withPages float64
	open, err := b.browse(ctx, server, func() (err error) { withPages, err = b.cpuDuringRetries(ctx, server, id); return err }, "watch", id)
	if err != nil {
		return err
	}
	worst := func(key, name, unit string, target float64, costs func(pageLoad) float64) {
		l := slices.MaxFunc(slices.Concat(loads, open), func(a, b pageLoad) int { return cmp.Compare(costs(a), costs(b)) })
		b.add(Figure{Key: key, Name: name, Value: costs(l), Unit: unit, Target: target, AtMost: true, Detail: "the worst view: " + l.Path})
	}
	worst("page.paint", "a view of the page until it shows its data", "ms", b.timeTarget(paintTarget),
		func(l pageLoad) float64 { return l.Paint })
	worst("", "the same for the first visitor", "ms", 0, func(l pageLoad) float64 { return l.First })
	worst("page.grid", "the grid drawn after its data", "ms", b.timeTarget(gridTarget), func(l pageLoad) float64 { return l.Grid })
	worst("page.memory", "the browser's process for a page", "MB", pageMemoryTarget, func(l pageLoad) float64 { return l.Memory })
	b.add(Figure{
		Key: "page.server", Name: "a server with ten open pages, of a core", Value: withPages, Unit: "%",
		Target: b.timeTarget(pagesCPUTarget),
		AtMost: true,
		Limit:  withoutPages, LimitName: "the same without pages",
		Detail: fmt.Sprintf("%d runs, and one of %d partitions that changes every second", runs, partitions),
	})
	return nil
}

// fillForPage creates finished runs. The last one is large, its durations are random, and a few of its partitions fail.
func (p *process) fillForPage(ctx context.Context, runs, partitions int) (string, error) {
	small, err := p.parseNoopJob(ctx, "mock", 1, "")
	if err != nil {
		return "", err
	}
	if err := p.submitMany(ctx, small, runs); err != nil {
		return "", err
	}
	if err := p.waitAllRuns(ctx); err != nil {
		return "", err
	}
	large, err := p.parseNoopJob(ctx, "mock", partitions,
		fmt.Sprintf("duration = \"2ms\"\nduration_dist = \"exp\"\nfail_partitions = [\"7\", \"%d\", \"%d\"]", partitions/3, partitions*4/5))
	if err != nil {
		return "", err
	}
	large.Retry.Attempts = 1
	s, _, err := p.runUntil(ctx, large, watchInterval, harness.Finished)
	if err == nil && s.Partitions.Succeeded != partitions-3 {
		err = fmt.Errorf("the large run: got %+v, want 3 failed partitions", s.Partitions)
	}
	return string(s.ID), err
}

// cpuDuringRetries retries a run's failed partitions every second, so that pages always find news. It returns the share of a
// core that the server takes meanwhile, in percent.
func (b *bench) cpuDuringRetries(ctx context.Context, server *process, id string) (float64, error) {
	start, before := time.Now(), cpuTime(server.PID())
	for range b.scaled(int(pageWatchDuration / time.Second)) {
		if _, err := server.api.Retry(ctx, id, api.RetryRequest{Failed: true}); err != nil && sheaf.ClassOf(err) != sheaf.Conflict {
			return 0, fmt.Errorf("retry: %w", err)
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return 0, err
		}
	}
	return 100 * (cpuTime(server.PID()) - before).Seconds() / time.Since(start).Seconds(), nil
}

// browse runs e2e/page/measure.mjs against an agent, and calls ready when the script prints "ready".
func (b *bench) browse(ctx context.Context, a *process, ready func() error, args ...string) (loads []pageLoad, err error) {
	module, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return nil, fmt.Errorf("find the sources: %w", err)
	}
	cmd := exec.CommandContext(ctx, "node", append([]string{"measure.mjs"}, args...)...)
	cmd.Dir = filepath.Join(filepath.Dir(strings.TrimSpace(string(module))), "e2e", "page")
	cmd.Env = append(os.Environ(), "PAGE="+a.address, "TRIES="+strconv.Itoa(b.scaled(pageLoads)))
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that it removes the browser's profile
	cmd.WaitDelay = time.Minute
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return nil, fmt.Errorf("start the browser: %w", err)
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if lines.Text() == "ready" {
			err = errors.Join(ready(), in.Close())
		} else {
			err = errors.Join(err, json.Unmarshal(lines.Bytes(), &loads))
		}
	}
	if err := errors.Join(err, cmd.Wait()); err != nil {
		return nil, fmt.Errorf("measure the page: %w: %s", err, &stderr)
	}
	return loads, nil
}
