// Bench measures the agent as users run it: the binary, as separate processes, with raft on disk and durable outputs,
// on free ports and in temporary directories. Next to each figure it shows the target and, measured in the same run on
// the same machine, the limit of the parts below the agent: a noisy machine affects both.
//
// It exits with code 1 if a figure is beyond its floor, and writes all figures as JSON.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// parts are the measurements, in the order in which they run.
var parts = []part{
	{"everyday", "the commands that users type most, vs. xargs, make and the like", (*bench).everyday},
	{"pipelines", "the first run of three pipelines, vs. Snakemake", (*bench).firstRuns},
	{"samples", "pipelines over a sheet of samples, vs. Snakemake", (*bench).samples},
	{"start", "starting an agent, and its memory when idle", (*bench).start},
	{"latency", "one no-op from submission to seen commit", (*bench).latency},
	{"wasm", "no-op WebAssembly partitions on one agent", (*bench).wasm},
	{"exec", "programs that do nothing, vs. xargs", (*bench).exec},
	{"mock", "a million partitions, server and client apart", (*bench).million},
	{"sizes", "rate and memory by the size of a run", (*bench).sizes},
	{"fair", "ten partitions behind a million", (*bench).fair},
	{"split", "a million files on disk split", (*bench).split},
	{"runs", "many runs of one partition", (*bench).runs},
	{"local", "work on files with -local, vs. xargs", (*bench).local},
	{"run", "agent run without root, vs. xargs and GNU parallel", (*bench).shellRun},
	{"versions", "the bytes read to find changed files, and the first task of a large job", (*bench).versions},
	{"done", "agent run -done, vs. a plain run; a million listed lines skipped", (*bench).done},
	{"nfs", "round trips to a simulated file server, vs. xargs", (*bench).roundTrips},
	{"workers", "agent run -worker with Python, vs. multiprocessing.Pool", (*bench).workers},
	{"python", "sheaf.map, vs. the standard library and Dask", (*bench).python},
	{"grid", "GridSearchCV through the joblib backend, vs. joblib's own", (*bench).gridSearch},
	{"rate", "how evenly agent run -rate starts tasks", (*bench).rate},
	{"project", "programs that do nothing in a project of 2,000 files, vs. without one", (*bench).project},
	{"upload", "uploads vs. rsync, and a repeated one vs. find", (*bench).upload},
	{"pool", "from a pool without nodes to a finished run", (*bench).pool},
	{"ssh", "agent run -on ssh, vs. parallel --sshlogin", (*bench).ssh},
	{"joblib", "short calls through joblib, vs. loky", (*bench).shortCalls},
	{"previous", "agent run -- true, vs. the previous release", (*bench).previous},
	{"images", "a writable root, runc without root, and modules, vs. read-only, Apptainer and 0.5.0", (*bench).images},
	{"width", "jobs that state no resources, vs. 0.7.0", (*bench).width},
	{"engines", "tasks through Docker and runc, vs. docker run and 0.6.0", (*bench).engines},
	{"via", "agent run -via, vs. rsync and ssh", (*bench).via},
	{"slurm", "agent run -on slurm, vs. a job array", (*bench).onSlurm},
	{"pipe", "a large file piped into wc -l, vs. GNU parallel", (*bench).pipe},
	{"results", "large results of a local run, vs. a rename", (*bench).results},
	{"push", "outputs through a transient client, vs. a lasting one and a drain", (*bench).push},
	{"copies", "one partition and tasks per second with two copies, vs. one", (*bench).copies},
	{"growth", "the cost of an item at ten times the usual size", (*bench).growth},
	{"remote", "files that take a second to fetch", (*bench).remote},
	{"prefixes", "a million objects of a slow bucket listed", (*bench).prefixes},
	{"objects", "small objects of a slow bucket read by tasks, vs. a bare loop", (*bench).objects},
	{"buckets", "agent run from bucket to bucket, vs. rclone and xargs", (*bench).bucketRun},
	{"large", "a large object from bucket to bucket, vs. aws s3 cp", (*bench).largeObjects},
	{"network", "2 to 16 nodes with slow links, vs. the ideal and Dask", (*bench).network},
	{"keep", "2 to 16 nodes with slow links keep two copies, vs. one and the ideal", (*bench).keep},
	{"direct", "2 to 16 SSH hosts and nodes of a pool send their outputs to a bucket, vs. the ideal", (*bench).direct},
	{"fastlinks", "4 nodes with fast links, vs. 0.6.0", (*bench).fastLinks},
	{"fleet", "a million partitions on a thousand simulated clients", (*bench).fleet},
	{"failover", "the leader killed ten times while a thousand simulated clients work", (*bench).failover},
	{"submit", "ten million partitions submitted", (*bench).submit},
	{"rows", "a table with a hundred thousand rows", (*bench).rows},
	{"placement", "a million partitions planned over a thousand nodes", packagePart("placement")},
	{"table", "ten million partitions committed in random order", packagePart("table")},
	{"files", "a shard staged, and results written, vs. cp", packagePart("files")},
	{"containers", "containers that do nothing, vs. containerd alone", packagePart("containers")},
	{"tails", "simulated runs of very unequal partitions, vs. doing nothing about them", packagePart("tails")},
}

// optionalParts run only if named: they take long, or need packages that few machines have.
var optionalParts = []part{
	{"peers", "the same work by GNU parallel, Slurm, Nomad, Dask, and raft alone", (*bench).peers},
	{"compute", "C and Go as WebAssembly, vs. native code", (*bench).compute},
	{"listing", "a million files split, in a bucket and on disk, and what memory that takes", (*bench).listing},
	{"agents", "250 real clients: their start, their idle cost, and runs while the leader is killed", (*bench).realAgents},
	{"standing", "ten thousand jobs with a schedule that wait, and that are due together", (*bench).standing},
	{"chains", "ten thousand idle standing jobs, also in chains, beside 0.7.0", (*bench).chains},
	{"days", "polls of a standing job with 400 days, vs. one day", (*bench).days},
	{"page", "the web page with 100,000 runs and a million partitions, in Chromium", (*bench).page},
	{"reuse", "an unchanged run over a million files, vs. listing them", (*bench).reuse},
}

// part is one measurement.
type part struct {
	name, summary string
	run           func(*bench, context.Context) error
}

// currentResults has the latest value of each figure.
const currentResults = "e2e/cmd/bench/results/current.json"

// partTimeout ends a part that hangs. The slowest, run, takes up to twenty minutes.
const partTimeout = 40 * time.Minute

// bench is one run of the program.
type bench struct {
	binary      string  // the binary
	root        string  // directory for everything written
	scale       float64 // factor for the targets' numbers of partitions and runs
	rowKey      string  // a part of the keys of the rows to measure, in the parts that have rows
	out         io.Writer
	profileDir  string // directory for the agents' CPU profiles; "" for none
	plot        string // file for a plot by size; "" for none
	networkPlot string // file for a plot by nodes; "" for none

	slowness float64 // see measureSlowness
	figures  []Figure
}

func main() {
	if len(os.Args) >= 2 && os.Args[1] == fleetArgument {
		if err := fleetMain(); err != nil {
			fmt.Fprintln(os.Stderr, "bench: clients:", err)
			os.Exit(1)
		}
		return
	}
	agent := flag.String("agent", "bin/agent", "the agent's binary")
	only := flag.String("only", "",
		"parts to run, separated by commas; otherwise those that are listed before peers")
	scale := flag.Float64("scale", 1, "this share of the partitions and runs; targets are for 1")
	rows := flag.String("rows", "", "of the parts pipelines, everyday and samples, only the rows whose keys contain this")
	dir := flag.String("dir", "", "where agents keep their state; a disk, not memory (default: the system's temporary directory)")
	results := flag.String("o", "", "file for the figures (default "+currentResults+", or with -scale a file in bin)")
	svg := flag.String("plot", "", "file for a plot of what was measured by size, as SVG")
	networkSVG := flag.String("network-plot", "", "file for the plot of the part network, as SVG")
	profiles := flag.String("cpu-profiles", "", "directory for CPU profiles of the agents")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go run ./e2e/cmd/bench [flags]\n\nparts:")
		for _, p := range slices.Concat(parts, optionalParts) {
			fmt.Fprintf(os.Stderr, "  %-10s %s\n", p.name, p.summary)
		}
		fmt.Fprintln(os.Stderr, "\nflags:")
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *results == "" {
		*results = currentResults
		if *scale != 1 { // must not replace full-scale figures
			*results = fmt.Sprintf("bin/bench-scale-%v.json", *scale)
		}
	}
	b := &bench{binary: *agent, scale: *scale, rowKey: *rows, out: os.Stdout, profileDir: *profiles, plot: *svg, networkPlot: *networkSVG}
	met, err := b.run(ctx, *only, *dir, *results)
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	if !met {
		os.Exit(1)
	}
}

// run runs the chosen parts, prints the table and writes it to a file. It reports whether all figures are within their floors.
func (b *bench) run(ctx context.Context, only, dir, results string) (bool, error) {
	chosen, err := selectParts(only)
	if err != nil {
		return false, err
	}
	if b.scale <= 0 || b.scale > 1 {
		return false, fmt.Errorf("-scale %v: must be greater than 0 and at most 1", b.scale)
	}
	if b.binary, err = filepath.Abs(b.binary); err != nil {
		return false, fmt.Errorf("find the agent: %w", err)
	}
	if _, err := os.Stat(b.binary); err != nil {
		return false, fmt.Errorf("find the agent: %w; run `make build`", err)
	}
	if b.root, err = os.MkdirTemp(dir, "sheaf-bench-"); err != nil {
		return false, fmt.Errorf("create a directory: %w", err)
	}
	defer os.RemoveAll(b.root)
	defer os.RemoveAll(b.root + filesSuffix)
	machine, err := describeMachine(b.root)
	if err != nil {
		return false, err
	}
	fmt.Fprintf(b.out, "%s\n", machine)
	if b.slowness, err = b.measureSlowness(ctx); err != nil {
		return false, err
	}
	var failed error
	for _, p := range slices.Concat(parts, optionalParts) {
		if !slices.Contains(chosen, p.name) {
			continue
		}
		fmt.Fprintf(b.out, "%s: %s …\n", p.name, p.summary)
		if err := b.runPart(ctx, p.run); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", p.name, err))
		}
	}
	writeTable(b.out, b.figures)
	for i := range b.figures {
		b.figures[i].Date, b.figures[i].CPU = time.Now().UTC().Format(time.DateOnly), machine.CPU
	}
	r := Results{Date: time.Now().UTC(), Machine: machine, Scale: b.scale, Figures: b.figures, Promises: promises(b.figures)}
	if err := r.write(results); err != nil {
		return false, errors.Join(failed, err)
	}
	if b.plot != "" {
		if err := r.draw(b.plot); err != nil {
			return false, errors.Join(failed, err)
		}
	}
	fmt.Fprintln(b.out, "figures are in", results)
	return judge(b.out, b.figures), failed
}

func (b *bench) runPart(ctx context.Context, run func(*bench, context.Context) error) error {
	ctx, stop := context.WithTimeout(ctx, partTimeout)
	defer stop()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	go guardDisk(ctx, b.root, fail)
	if err := run(b, ctx); err != nil {
		if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
			return fmt.Errorf("%w: %w", cause, err)
		}
		return err
	}
	return nil
}

func selectParts(only string) ([]string, error) {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	if only == "" {
		return names, nil
	}
	for _, p := range optionalParts {
		names = append(names, p.name)
	}
	chosen := strings.Split(only, ",")
	for _, c := range chosen {
		if !slices.Contains(names, c) {
			return nil, fmt.Errorf("-only %s: no such part; there are %s", c, strings.Join(names, ", "))
		}
	}
	return chosen, nil
}

// scaled returns n at the current scale, at least 1.
func (b *bench) scaled(n int) int { return max(1, int(float64(n)*b.scale)) }

// add records a figure and prints it immediately.
func (b *bench) add(f Figure) {
	b.figures = append(b.figures, f)
	fmt.Fprintf(b.out, "  %s\n", f)
}

func (b *bench) logf(format string, args ...any) {
	fmt.Fprintf(b.out, "  "+format+"\n", args...)
}
