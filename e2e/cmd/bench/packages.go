package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// packageBenchmark is a figure that a package's own Go benchmark measures. Both those benchmarks and this
// program need the source code.
type packageBenchmark struct {
	part, key, name string
	measured        metric
	unit            string
	factor          float64 // converts the metric's unit to the figure's
	target          float64 // relative to the limit, if there is one
	atMost          bool
	limit           metric
	limitName       string
	once            bool // for benchmarks that take long
}

// metric is one of a benchmark's values.
type metric struct{ pkg, bench, name string }

const (
	schedulerPkg  = "./server/scheduler"
	fsmPkg        = "./server/fsm"
	stagePkg      = "./data/stage"
	mergePkg      = "./data/output/merge"
	resultPkg     = "./data/output/result"
	containerdPkg = "./drivers/containerd"
	tailsPkg      = "./e2e/cmd/tails"
)

// packageBenchmarks are in the order in which they are measured. Each target applies to a whole machine.
var packageBenchmarks = []packageBenchmark{
	{part: "placement", key: "placement", name: "1,000,000 partitions planned over 1,000 nodes",
		measured: metric{schedulerPkg, "BenchmarkThousandNodes", "ns/op"}, unit: "ms", factor: 1e-6, target: 50, atMost: true},
	{part: "table", key: "table", name: "10,000,000 partitions committed in random order, heap", measured: metric{fsmPkg,
		"BenchmarkTenMillionInRandomOrder", "heap-MB"}, unit: "MB", factor: 1, target: 1000, atMost: true, once: true},
	{part: "files", key: "files.stage", name: "a shard of 1,000 files staged by links",
		measured: metric{stagePkg, "BenchmarkStage1000/link", "stage-ms"}, unit: "ms", factor: 1, target: 20, atMost: true,
		limit: metric{stagePkg, "BenchmarkStage1000/linkat", "ns/op"}, limitName: "the links alone"},
	{part: "files", name: "a shard of 1,000 files staged by links, vs. a peer",
		measured: metric{stagePkg, "BenchmarkStage1000/link", "stage-ms"}, unit: "ms", factor: 1, atMost: true,
		limit: metric{stagePkg, "BenchmarkStage1000/cp_-rl", "ns/op"}, limitName: "cp -rl"},
	{part: "files", key: "files.merge", name: "100,000 outputs merged", measured: metric{mergePkg, "BenchmarkMerge/memory", "files/s"},
		unit: "/s", factor: 1, target: 0.8,
		limit: metric{resultPkg, "BenchmarkWrite", "cp-files/s"}, limitName: "cp -r"},
	{part: "files", key: "files.result", name: "the directory of a result of 10,000 files",
		measured: metric{resultPkg, "BenchmarkWrite", "files/s"}, unit: "/s", factor: 1, target: 0.8,
		limit: metric{resultPkg, "BenchmarkWrite", "cp-files/s"}, limitName: "cp -r"},
	{part: "containers", key: "containers", name: "containers that do nothing",
		measured: metric{containerdPkg, "BenchmarkCold", "containers/s"},
		unit:     "/s", factor: 1, target: 0.9,
		limit: metric{containerdPkg, "BenchmarkCold", "raw/s"}, limitName: "containerd alone, as many at once as is best"},
	{part: "containers", key: "containers.kept", name: "programs that do nothing in kept containers",
		measured: metric{containerdPkg, "BenchmarkKept", "programs/s"}, unit: "/s", factor: 1, target: 0.4,
		limit: metric{containerdPkg, "BenchmarkKept", "forks/s"}, limitName: "fork and exec by a shell in one of them"},
	{part: "tails", key: "tails", name: "10,000 partitions of very unequal length on 100 nodes, times the ideal schedule, median of 40",
		measured: metric{tailsPkg, "BenchmarkTarget", "with"}, unit: "x", factor: 1, target: 1.15, atMost: true, once: true,
		limit: metric{tailsPkg, "BenchmarkTarget", "without"}, limitName: "nothing done about tails"},
	{part: "tails", name: "the same, the worst of 40", measured: metric{tailsPkg, "BenchmarkTarget", "with-at-most"}, unit: "x", factor: 1,
		atMost: true, once: true,
		limit: metric{tailsPkg, "BenchmarkTarget", "without-at-most"}, limitName: "nothing done about tails"},
	{part: "tails", key: "tails.wasted", name: "the same, work of attempts that do not count, median of 40",
		measured: metric{tailsPkg, "BenchmarkTarget", "wasted-%"}, unit: "%", factor: 1, target: 5, atMost: true, once: true},
}

// packagePart returns a function that runs the package benchmarks of a part.
func packagePart(part string) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) error {
		cache := map[string]map[metric]float64{}
		for _, u := range packageBenchmarks {
			if u.part != part {
				continue
			}
			v, err := readMetric(ctx, cache, u.measured, u.once)
			if err != nil {
				return err
			}
			f := Figure{Key: u.key, Name: u.name, Value: v * u.factor, Unit: u.unit, Target: u.target, AtMost: u.atMost,
				LimitName: u.limitName}
			if u.unit == "ms" {
				f.Target = b.timeTarget(f.Target)
			}
			if u.limit != (metric{}) {
				if f.Limit, err = readMetric(ctx, cache, u.limit, u.once); err != nil {
					return err
				}
				if u.limit.name == "ns/op" {
					f.Limit /= 1e6 // ms
				}
				if !u.atMost {
					f.Target *= f.Limit
				}
			}
			b.add(f)
		}
		return nil
	}
}

// readMetric runs a package's benchmark, unless its results are known, and returns one of its metrics.
func readMetric(ctx context.Context, cache map[string]map[metric]float64, m metric, once bool) (float64, error) {
	top, _, _ := strings.Cut(m.bench, "/")
	if cache[m.pkg+" "+top] == nil {
		rounds := "5x"
		if once {
			rounds = "1x"
		}
		cmd := exec.CommandContext(ctx, "go", "test", "-tags", "hashicorpmetrics", "-run", "^$", "-bench", "^"+top+"$", "-benchtime",
			rounds, m.pkg)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		if err != nil {
			return 0, fmt.Errorf("benchmark of %s: %w:\n%s", m.pkg, err, out)
		}
		cache[m.pkg+" "+top] = parseMetrics(m.pkg, out)
	}
	v, ok := cache[m.pkg+" "+top][m]
	if !ok {
		return 0, fmt.Errorf("%s of %s does not report %s", m.bench, m.pkg, m.name)
	}
	return v, nil
}

// parseMetrics parses the output of go test: name, number of iterations, then values with their units.
func parseMetrics(pkg string, out []byte) map[metric]float64 {
	found := map[metric]float64{}
	for lines := bufio.NewScanner(bytes.NewReader(out)); lines.Scan(); {
		f := strings.Fields(lines.Text())
		if len(f) < 4 || !strings.HasPrefix(f[0], "Benchmark") {
			continue
		}
		name := f[0]
		if i := strings.LastIndexByte(name, '-'); i > 0 && strings.Trim(name[i+1:], "0123456789") == "" {
			name = name[:i] // remove the number of CPUs
		}
		for i := 2; i+1 < len(f); i += 2 {
			if v, err := strconv.ParseFloat(f[i], 64); err == nil {
				found[metric{pkg, name, f[i+1]}] = v
			}
		}
	}
	return found
}
