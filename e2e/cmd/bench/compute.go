package main

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"time"
)

// buildPrograms compiles the programs of testdata into the directory $0, for this machine and as modules.
const buildPrograms = `cd e2e/cmd/bench/testdata
clang -O2 -o "$0/c" compute.c
clang -O2 --target=wasm32-wasi -o "$0/c.wasm" compute.c
clang -O2 --target=wasm32-wasi -msimd128 -o "$0/simd.wasm" compute.c
go build -o "$0/go" ./compress
GOOS=wasip1 GOARCH=wasm go build -o "$0/go.wasm" ./compress`

// compute compares the CPU time of programs as modules and as native code.
func (b *bench) compute(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if _, err := measureCommand(exec.CommandContext(ctx, "bash", "-ec", buildPrograms, s.dir)); err != nil {
		return err
	}
	for _, c := range []struct{ name, native, module, work string }{
		{"C, sort numbers", "c", "c.wasm", "sort"},
		{"C, multiply matrices", "c", "c.wasm", "multiply"},
		{"C, multiply matrices with -msimd128", "c", "simd.wasm", "multiply"},
		{"Go, format and compress text", "go", "go.wasm", "compress"},
	} {
		var ratios []float64
		for range 3 {
			native, err := s.measureWork(ctx, "./"+c.native, c.work)
			if err != nil {
				return err
			}
			module, err := s.measureWork(ctx, "$agent job run -local -q -wasm "+c.module+" --", c.work)
			if err != nil {
				return err
			}
			ratios = append(ratios, module.Seconds()/native.Seconds())
		}
		slices.Sort(ratios)
		b.add(Figure{Name: "WebAssembly, in times the native CPU time: " + c.name, Value: quantile(ratios, 0.5), Unit: "x", AtMost: true})
	}
	return nil
}

// measureWork returns the CPU time of a program for some work, less that for none. The first run compiles a module.
func (s shellBench) measureWork(ctx context.Context, program, work string) (time.Duration, error) {
	var times []time.Duration
	for _, argument := range []string{"nothing", "nothing", work} {
		before := busyTime()
		if _, err := measureCommand(s.command(ctx, program+" "+argument)); err != nil {
			return 0, err
		}
		times = append(times, busyTime()-before)
	}
	return times[2] - times[1], nil
}
