package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
)

// noopWasm is a module with one page of memory and a _start that returns.
var noopWasm = []byte{
	0x00, 'a', 's', 'm', 0x01, 0x00, 0x00, 0x00,
	0x01, 0x04, 0x01, 0x60, 0x00, 0x00, // a type: no parameters, no results
	0x03, 0x02, 0x01, 0x00, // a function of this type
	0x05, 0x04, 0x01, 0x01, 0x01, 0x01, // a memory of exactly one page
	0x07, 0x13, 0x02,
	0x06, 'm', 'e', 'm', 'o', 'r', 'y', 0x02, 0x00,
	0x06, '_', 's', 't', 'a', 'r', 't', 0x00, 0x00,
	0x0a, 0x04, 0x01, 0x02, 0x00, 0x0b, // its body: end
}

// wasmConfig writes the module to disk and returns the config of a task that runs it.
func (b *bench) wasmConfig() (string, error) {
	path := filepath.Join(b.root, "noop.wasm")
	if err := os.WriteFile(path, noopWasm, 0o644); err != nil {
		return "", fmt.Errorf("write the module: %w", err)
	}
	return fmt.Sprintf("module = %q", "file://"+path), nil
}

// baselineDuration is how long the bare loop is measured, before the agent and after it.
const baselineDuration = 2 * time.Second

// wazeroRate returns how many instances of the module wazero creates, runs and closes per second, in this process on all
// CPUs, without any other work.
func wazeroRate(ctx context.Context) (float64, error) {
	var instances atomic.Int64
	var all sync.WaitGroup
	errs := make(chan error, runtime.NumCPU())
	start := time.Now()
	for range runtime.NumCPU() {
		all.Go(func() { errs <- wazeroLoop(ctx, start.Add(baselineDuration), &instances) })
	}
	all.Wait()
	elapsed := time.Since(start)
	for range runtime.NumCPU() {
		if err := <-errs; err != nil {
			return 0, fmt.Errorf("run the module bare: %w", err)
		}
	}
	return float64(instances.Load()) / elapsed.Seconds(), nil
}

func wazeroLoop(ctx context.Context, deadline time.Time, instances *atomic.Int64) error {
	r := wazero.NewRuntime(ctx)
	defer r.Close(ctx)
	wasi_snapshot_preview1.MustInstantiate(ctx, r)
	m, err := r.CompileModule(ctx, noopWasm)
	if err != nil {
		return err
	}
	config := wazero.NewModuleConfig().WithName("").WithArgs("noop.wasm")
	for n := int64(0); ; n++ {
		if n%256 == 0 && time.Now().After(deadline) {
			instances.Add(n)
			return nil
		}
		instance, err := r.InstantiateModule(ctx, m, config)
		if err != nil {
			return err
		}
		if err := instance.Close(ctx); err != nil {
			return err
		}
	}
}

const (
	wasmPartitions = 100_000
	wasmWarmup     = 2_000 // partitions for the warm-up
	wasmShare      = 0.5   // target: this share of the rate of wazero alone

	// watchInterval is the interval between reads of a run whose rate is measured. It is the maximum delay in noticing the
	// run's end.
	watchInterval = 50 * time.Millisecond
)

// wasm measures how fast one agent runs the partitions of one run, from the request to the response that shows them all
// committed.
func (b *bench) wasm(ctx context.Context) error {
	config, err := b.wasmConfig()
	if err != nil {
		return err
	}
	before, err := wazeroRate(ctx)
	if err != nil {
		return err
	}
	a, err := b.startDev(ctx, "wasm")
	if err != nil {
		return err
	}
	defer a.stop()
	n := b.scaled(wasmPartitions)
	for _, count := range []int{min(n, wasmWarmup), n} {
		job, err := a.parseNoopJob(ctx, "wasm", count, config)
		if err != nil {
			return err
		}
		elapsed, err := a.runJob(ctx, job, watchInterval, nil)
		if err != nil {
			return err
		}
		if count < n {
			continue
		}
		a.stop() // so that the bare loop has the machine to itself
		after, err := wazeroRate(ctx)
		if err != nil {
			return err
		}
		limit := (before + after) / 2
		b.add(Figure{
			Key: "wasm", Name: "no-op WASM partitions of one run, one agent", Value: float64(n) / elapsed.Seconds(), Unit: "/s",
			Target: wasmShare * limit,
			Limit:  limit, LimitName: "wazero alone, all CPUs",
			Detail: fmt.Sprintf("%s in %.2f s", formatAmount(float64(n), "partitions"), elapsed.Seconds()),
		})
		b.addCPU(a, "no-op WebAssembly partition", n+min(n, wasmWarmup))
		break
	}
	return nil
}
