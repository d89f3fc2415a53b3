package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/plot"
)

// runSizes are the numbers of partitions at which rate and memory are plotted.
var runSizes = []int{1_000, 10_000, 100_000, 1_000_000}

// maxWasmSize is the largest size measured with WebAssembly partitions: a million take more than a minute.
const maxWasmSize = 100_000

// The lines of the plot.
const (
	seriesMock   = "partitions that do nothing"
	seriesWasm   = "WebAssembly partitions"
	seriesServer = "server"
	seriesClient = "client with its drivers"
	perSecond    = "/s"
)

// sizes measures runs of several sizes, each on freshly started agents: partitions per second, and memory.
func (b *bench) sizes(ctx context.Context) error {
	config, err := b.wasmConfig()
	if err != nil {
		return err
	}
	for _, size := range runSizes {
		if err := b.mockSize(ctx, b.scaled(size)); err != nil {
			return err
		}
		if size <= maxWasmSize {
			if err := b.wasmSize(ctx, b.scaled(size), config); err != nil {
				return err
			}
		}
	}
	return nil
}

// mockSize runs n partitions that do nothing on a server and a client as separate processes.
func (b *bench) mockSize(ctx context.Context, n int) error {
	server, client, err := b.startPair(ctx, "", millionSlots, "")
	if err != nil {
		return err
	}
	defer server.stop()
	defer client.stop()
	job, err := server.parseNoopJob(ctx, "mock", n, "")
	if err != nil {
		return err
	}
	f := memorySampler{n: n, server: server.PID(), client: client.PID()}
	elapsed, err := server.runJob(ctx, job, intervalForSize(n), f.observe)
	if err != nil {
		return err
	}
	if f.err != nil {
		return f.err
	}
	b.add(point(seriesMock, n, float64(n)/elapsed.Seconds(), perSecond))
	b.add(point(seriesServer, n, megabytes(f.peak), "MB"))
	b.add(point(seriesClient, n, megabytes(f.clientPeak), "MB"))
	return nil
}

// wasmSize runs n WebAssembly partitions that do nothing on a warmed-up agent.
func (b *bench) wasmSize(ctx context.Context, n int, config string) error {
	a, err := b.startDev(ctx, "sizes")
	if err != nil {
		return err
	}
	defer a.stop()
	if err := a.warmUp(ctx, "wasm", config, n); err != nil {
		return err
	}
	job, err := a.parseNoopJob(ctx, "wasm", n, config)
	if err != nil {
		return err
	}
	elapsed, err := a.runJob(ctx, job, intervalForSize(n), nil)
	if err != nil {
		return err
	}
	b.add(point(seriesWasm, n, float64(n)/elapsed.Seconds(), perSecond))
	return nil
}

// intervalForSize is the interval between reads of a run of this size: the end of a small run must be seen immediately, while reads slow
// down a large one.
func intervalForSize(n int) time.Duration {
	if n < runSizes[2] {
		return 0
	}
	return watchInterval
}

func point(series string, size int, value float64, unit string) Figure {
	return Figure{Name: fmt.Sprintf("%s, a run of %s", series, strings.TrimSpace(formatAmount(float64(size), ""))), Value: value,
		Unit:   unit,
		AtMost: unit != perSecond, Series: series, Size: size}
}

// draw plots the figures that belong to a series: rates next to memory, both by size.
func (r *Results) draw(path string) error {
	panels := []plot.Panel{
		{Title: "Partitions a second", XLabel: "partitions of a run"},
		{Title: "Memory at most, MB, of partitions that do nothing", XLabel: "partitions of a run"},
	}
	figures := slices.Clone(r.Figures)
	slices.SortStableFunc(figures, func(a, b Figure) int { return a.Size - b.Size })
	for _, f := range figures {
		if f.Series == "" {
			continue
		}
		p := &panels[0]
		if f.Unit != perSecond {
			p = &panels[1]
		}
		i := slices.IndexFunc(p.Lines, func(l plot.Line) bool { return l.Name == f.Series })
		if i < 0 {
			i = len(p.Lines)
			p.Lines = append(p.Lines, plot.Line{Name: f.Series})
		}
		p.Lines[i].Points = append(p.Lines[i].Points, [2]float64{float64(f.Size), f.Value})
	}
	for i := range panels {
		if len(panels[i].Lines) == 0 {
			return fmt.Errorf("plot %s: nothing was measured by size: run the part sizes too", path)
		}
		var x, y []float64
		for _, l := range panels[i].Lines {
			for _, xy := range l.Points {
				x, y = append(x, xy[0]), append(y, xy[1])
			}
		}
		panels[i].X, panels[i].Y = plot.Decades(x), plot.Decades(y)
	}
	if err := os.WriteFile(path, plot.SVG(panels), 0o644); err != nil {
		return fmt.Errorf("write the plot: %w", err)
	}
	return nil
}
