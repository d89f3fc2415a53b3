package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// smokeScale turns 100,000 WASM partitions into 200, and a million partitions into 2,000.
const smokeScale = 0.002

// TestMain runs this program's share of the simulated clients if it was started for that.
func TestMain(m *testing.M) {
	if len(os.Args) >= 2 && os.Args[1] == fleetArgument {
		if err := fleetMain(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// TestSmoke runs every part at a small scale. It checks that the work was done and measured, not how fast: parts fail
// by themselves if a partition is missing.
func TestSmoke(t *testing.T) {
	needs.Require(t, needs.CheckRoot(), needs.CheckPrograms(debianPython, "rsync", "rclone", "sshd", "munged", "node", "snakemake"))
	dir := t.TempDir()
	agent := filepath.Join(dir, "agent")
	if err := harness.Build(agent, harness.Module); err != nil {
		t.Fatal(err)
	}
	state := harness.TempDir(t) // another user works there too
	var out bytes.Buffer
	b := &bench{binary: agent, scale: smokeScale, out: &out, profileDir: filepath.Join(dir, "profiles"),
		plot: filepath.Join(dir, "plot.svg")}
	results := filepath.Join(dir, "results.json")
	if _, err := b.run(t.Context(), strings.Join(smokeParts(t), ","), state, results); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	content, err := os.ReadFile(results)
	if err != nil {
		t.Fatal(err)
	}
	var r Results
	if err := json.Unmarshal(content, &r); err != nil {
		t.Fatal(err)
	}
	mayBeZero := []string{"submit.memory", "standing.memory", "start.waiting", "mock.client", "mock.server", "results"}
	for key, p := range r.Promises {
		// With so little work, the difference of two measurements may be zero or negative.
		positive := p.Value > 0 || slices.Contains(mayBeZero, key)
		if !positive || math.IsNaN(p.Value) || math.IsInf(p.Value, 0) || p.Target <= 0 {
			t.Errorf("%s: got %+v, want a value and a target", key, p)
		}
	}
	checkPromises(t, r)
	if svg, err := os.ReadFile(b.plot); err != nil || !bytes.Contains(svg, []byte(seriesMock)) ||
		!bytes.Contains(svg, []byte(seriesServer)) {
		t.Errorf("got %v and plot %s, want the mock and server series", err, svg)
	}
	seen := map[string]Figure{}
	for _, f := range r.Figures {
		seen[f.Name] = f
	}
	for name, detail := range map[string]string{
		"agent dev until ready":                                       "",
		"one no-op from submission to seen commit, median":            "2 runs",
		"no-op WASM partitions of one run, one agent":                 "200 partitions",
		"mock partitions of one run, server and client apart":         "2,000 partitions",
		"submit count = 20000 until acknowledged":                     "",
		"ten partitions behind a million, until the last has started": "on 16 slots",
		"mock partitions on 20 simulated clients, 3 servers":          "2,000 partitions",
		"work resumes after the leader's SIGKILL":                     "",
		"20 waiting runs when a node joins":                           "",
		"2000 files on disk split, median":                            "",
	} {
		f, ok := seen[name]
		if !ok || f.Value <= 0 || !strings.Contains(f.Detail, detail) {
			t.Errorf("%q: got %+v, want a value and %q in its detail", name, f, detail)
		}
		if !strings.Contains(out.String(), name) {
			t.Errorf("%q is not in the table", name)
		}
	}
	if left, err := os.ReadDir(state); err != nil || len(left) > 0 {
		t.Errorf("%s: got %v (%v), want an empty directory", state, left, err)
	}
	for _, p := range []string{"wasm", "server", "client"} {
		if info, err := os.Stat(filepath.Join(b.profileDir, p+".prof")); err != nil || info.Size() == 0 {
			t.Errorf("profile of %s: got %v, %v, want a non-empty file", p, info, err)
		}
	}
}

// makeTargetParts returns the parts that a target of the GNUmakefile runs.
func makeTargetParts(t *testing.T, target string) []string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("..", "..", "..", "GNUmakefile"))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(content), "\n"+target+":")
	rule, _, _ := strings.Cut(rest, "\n\n")
	_, rest, found := strings.Cut(rule, " -only ")
	if !found {
		t.Fatalf("make %s runs no parts:\n%s", target, rule)
	}
	return strings.Split(strings.Fields(rest)[0], ",")
}

// smokeParts returns all parts that the targets run, except those that take long at any scale: the benchmarks of other
// packages, and the peers.
func smokeParts(t *testing.T) []string {
	long := strings.Fields("everyday peers large pipe previous images engines chains days compute width network keep direct fastlinks")
	return slices.DeleteFunc(append(makeTargetParts(t, "bench"), makeTargetParts(t, "bench-scale")...), func(name string) bool {
		return slices.Contains(long, name) ||
			slices.ContainsFunc(packageBenchmarks, func(u packageBenchmark) bool { return u.part == name })
	})
}

// checkPromises checks that the two make targets produce a figure for each published target, from the small run's measurements and other
// packages' benchmarks.
func checkPromises(t *testing.T, r Results) {
	t.Helper()
	covered := map[string]bool{}
	for key := range r.Promises {
		covered[key] = true
	}
	for _, part := range append(makeTargetParts(t, "bench"), makeTargetParts(t, "bench-scale")...) {
		for _, u := range packageBenchmarks {
			if u.part == part {
				covered[u.key] = true
			}
		}
	}
	// mock.client is missing: a run this small ends before the client's memory has been sampled often enough.
	for key := range strings.FieldsSeq(`latency wasm exec containers fleet placement submit split reuse files.stage start tails failover
		mock.server`) {
		if !covered[key] {
			t.Errorf("neither make bench nor make bench-scale measures %s", key)
		}
	}
}

// TestParseMetrics parses the output of benchmarks, and checks that every benchmark used exists in the sources.
func TestParseMetrics(t *testing.T) {
	got := parseMetrics("./x",
		[]byte("goos: linux\nBenchmarkA/cp_-rl-2 \t 5\t 1500000 ns/op\nBenchmarkB-16 7 2.5 stage-ms 30 ns/op\nPASS\n"))
	want := map[metric]float64{{"./x", "BenchmarkA/cp_-rl", "ns/op"}: 1500000, {"./x", "BenchmarkB", "stage-ms"}: 2.5,
		{"./x", "BenchmarkB", "ns/op"}: 30}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, u := range packageBenchmarks {
		for _, m := range []metric{u.measured, u.limit} {
			if m == (metric{}) {
				continue
			}
			top, _, _ := strings.Cut(m.bench, "/")
			files, err := filepath.Glob(filepath.Join("..", "..", "..", m.pkg, "*_test.go"))
			if err != nil {
				t.Fatal(err)
			}
			if !slices.ContainsFunc(files, func(f string) bool {
				content, err := os.ReadFile(f)
				return err == nil && bytes.Contains(content, []byte("func "+top+"(b *testing.B)"))
			}) {
				t.Errorf("%s: there is no %s in %s", u.key, top, m.pkg)
			}
		}
	}
}

// TestPromises: if several figures have the same key, the one that misses its target counts.
func TestPromises(t *testing.T) {
	good, bad := Figure{Key: "latency", Value: 1, Target: 2, AtMost: true},
		Figure{Key: "latency", Value: 3, Target: 2, AtMost: true, Limit: 1.5}
	for _, list := range [][]Figure{{good, bad}, {bad, good}, {bad, {Value: 9}}} {
		if got := promises(list); len(got) != 1 || got["latency"] != (Promise{Value: 3, Target: 2, Limit: 1.5, Ratio: 0.5}) {
			t.Errorf("of %v: %+v", list, got)
		}
	}
}

// TestGrowth: the garbage collector's cycles do not hide the growth of a heap.
func TestGrowth(t *testing.T) {
	sawtooth := func(perRun float64) []sample {
		var s []sample
		for i := range 201 {
			done := float64(i) / 200
			s = append(s, sample{done: done, memory: 100 + perRun*done + float64((i*7)%5)*10})
		}
		return s
	}
	for _, perRun := range []float64{0, 50, -30} {
		begin, end, ok := growth(sawtooth(perRun), 0.5)
		if got, want := end-begin, perRun/2; !ok || math.Abs(got-want) > 1 {
			t.Errorf("growth of %v per run: got %v (%v) over the last half, want %v", perRun, got, ok, want)
		}
	}
	if _, _, ok := growth(sawtooth(0)[:150], 0.5); ok {
		t.Error("got a growth for a run without samples at its end, want none")
	}
}

func TestMet(t *testing.T) {
	for _, c := range []struct {
		f    Figure
		want bool
	}{
		{Figure{Value: 3}, true},
		{Figure{Value: 3, Target: 3}, true},
		{Figure{Value: 2.9, Target: 3}, false},
		{Figure{Value: 3, Target: 3, AtMost: true}, true},
		{Figure{Value: 3.1, Target: 3, AtMost: true}, false},
	} {
		if c.f.Met() != c.want {
			t.Errorf("%+v: got Met() = %v, want %v", c.f, !c.want, c.want)
		}
	}
}

// TestCheckComplete rejects figures of runs that left work undone.
func TestCheckComplete(t *testing.T) {
	good := sheaf.RunSummary{RunStub: sheaf.RunStub{Status: sheaf.RunSucceeded, Partitions: sheaf.PartitionCounts{Total: 5, Succeeded: 5}}}
	if err := checkComplete(good, 5); err != nil {
		t.Error(err)
	}
	fewer, failed := good, good
	fewer.Partitions.Succeeded = 4
	failed.Status = sheaf.RunFailed
	for _, s := range []sheaf.RunSummary{fewer, failed} {
		if checkComplete(s, 5) == nil {
			t.Errorf("%+v: got no error, want one", s)
		}
	}
	if checkComplete(good, 6) == nil {
		t.Error("5 of 6 partitions: got no error, want one")
	}
}

func TestFormatAmount(t *testing.T) {
	for v, want := range map[float64]string{1234567: "1,234,567 /s", 123: "123 /s", 12.34: "12.3 /s", -1234: "-1,234 /s", -123: "-123 /s"} {
		if got := formatAmount(v, "/s"); got != want {
			t.Errorf("formatAmount(%v): got %q, want %q", v, got, want)
		}
	}
}
