package main

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	growthFactor = 10  // how much larger the large size is
	growthTarget = 1.5 // times the cost of an item, or the memory
	// minMeasurableCPU is the least CPU time that the small size counts as. Less cannot be measured.
	minMeasurableCPU = 20 * time.Millisecond
)

// scalingCase is work whose cost should grow no faster than its size.
type scalingCase struct {
	name string
	size int // the usual size
	// cost runs work of a size, and returns its resource usage.
	cost           func(ctx context.Context, size int) (usage, error)
	constantMemory bool // the command's memory should not grow
}

// growth compares the cost of an item at the usual size and at ten times that. It counts CPU time, which is about the
// same on a busy machine, without what a single item takes.
func (b *bench) growth(ctx context.Context) error {
	a, err := b.startDev(ctx, "growth")
	if err != nil {
		return err
	}
	defer a.stop()
	if err := a.waitNodeReady(ctx); err != nil {
		return err
	}
	g := scalingBench{b, a}
	for _, w := range []scalingCase{
		{name: "locals of a jobspec", size: 500, cost: g.locals},
		{name: "files of one partition, fetched", size: 200, cost: g.fetch},
		{name: "files of a result, browsed", size: 10_000, cost: g.browse},
		{name: "files of one partition, planned", size: 10_000, cost: g.plan},
		{name: "levels of directories above ten files", size: 100, cost: g.deep},
		{name: "partitions listed", size: 20_000, cost: g.partitions, constantMemory: true},
		{name: "partitions that printed nothing, and their logs", size: 1_000, cost: g.logs, constantMemory: true},
	} {
		if err := b.compareSizes(ctx, w); err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
	}
	if err := b.requests(ctx); err != nil {
		return err
	}
	return b.oldRuns(ctx)
}

// compareSizes measures work of both sizes.
func (b *bench) compareSizes(ctx context.Context, w scalingCase) error {
	n := b.scaled(w.size)
	var costs [3]usage
	for i, size := range []int{1, n, growthFactor * n} {
		var err error
		if costs[i], err = w.cost(ctx, size); err != nil {
			return err
		}
	}
	b.addGrowth(w.name, n, costs[0].cpu, costs[1].cpu, costs[2].cpu)
	if w.constantMemory {
		b.add(Figure{Name: w.name + ": memory of the command at ten times the size",
			Value: float64(costs[2].memory) / float64(costs[1].memory),
			Unit:  "x", Target: growthTarget, AtMost: true,
			Detail: fmt.Sprintf("%d MB, then %d MB", costs[1].memory/1e6, costs[2].memory/1e6)})
	}
	return nil
}

// addGrowth adds a figure of the CPU time for 1, n and ten times n items.
func (b *bench) addGrowth(name string, n int, one, usual, large time.Duration) {
	small := max(usual-one, minMeasurableCPU)
	b.add(Figure{Name: name + ": cost of one at ten times the size", Value: float64(max(large-one, 0)) / float64(small) / growthFactor,
		Unit: "x", Target: growthTarget, AtMost: true,
		Detail: fmt.Sprintf("%d: %d ms of CPU, %d: %d ms", n, usual.Milliseconds(), growthFactor*n, large.Milliseconds())})
}

// scalingBench provides the cases.
type scalingBench struct {
	*bench
	agent *process
}

// writeJob writes a job whose task does nothing. before is in the job, config in the config of its driver.
func (g scalingBench) writeJob(name, before, config string) (string, error) {
	file := filepath.Join(g.root, name+".hcl")
	content := fmt.Sprintf("%s\n  task \"t\" {\n    driver = \"mock\"\n    config {\n%s\n    }\n  }\n}\n", before, config)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		return "", fmt.Errorf("write a job: %w", err)
	}
	return file, nil
}

func (g scalingBench) locals(ctx context.Context, n int) (usage, error) {
	var content strings.Builder
	for i := range n {
		fmt.Fprintf(&content, "  l%d = \"a\"\n", i)
	}
	file, err := g.writeJob("locals", "locals {\n"+content.String()+"}\njob \"locals\" {", "")
	if err != nil {
		return usage{}, err
	}
	return g.medianCommand(ctx, nil, "job", "validate", file)
}

// runFileWriter runs a job whose partitions write n files each, in a directory of their own.
func (g scalingBench) runFileWriter(ctx context.Context, name string, partitions, n int) error {
	var files strings.Builder
	for i := range n {
		fmt.Fprintf(&files, "        \"/out/f%d\" = \"x\"\n", i)
	}
	before := fmt.Sprintf("job %q {\n  count = %d\n  output \"out\" {\n    path  = \"/out\"\n    merge = \"none\"\n  }", name, partitions)
	file, err := g.writeJob(name, before, "      outputs = {\n"+files.String()+"      }")
	if err == nil {
		_, err = g.runCommand(ctx, g.agent, "job", "run", "-q", file)
	}
	return err
}

func (g scalingBench) fetch(ctx context.Context, n int) (usage, error) {
	name := fmt.Sprint("fetch", n)
	if err := g.runFileWriter(ctx, name, 1, n); err != nil {
		return usage{}, err
	}
	return g.runCommand(ctx, g.agent, "job", "results", name, "-o", filepath.Join(g.root, name))
}

// browse lists the directories of a result, one a page, and reads a file of each.
func (g scalingBench) browse(ctx context.Context, n int) (usage, error) {
	const each = 100
	name, folders := fmt.Sprint("browsed", n), max(1, n/each)
	if err := g.runFileWriter(ctx, name, folders, each); err != nil {
		return usage{}, err
	}
	before := cpuTime(g.agent.PID())
	read := api.Read{Params: url.Values{"per_page": {"1"}}}
	for i := range folders {
		page, m, err := g.agent.api.Folder(ctx, name, "out", read)
		if err != nil || len(page.Entries) != 1 || page.Files != folders*each || (m.NextToken == "") != (i == folders-1) {
			return usage{}, errors.Join(fmt.Errorf("page %d of %d is %+v", i, folders, page), err)
		}
		read.Params.Set("next_token", m.NextToken)
		body, err := g.agent.api.MergedFile(ctx, name, "out/"+page.Entries[0].Name+"/f7")
		if err != nil {
			return usage{}, err
		}
		_, err = io.Copy(io.Discard, body)
		if err := errors.Join(err, body.Close()); err != nil {
			return usage{}, fmt.Errorf("read a file of page %d: %w", i, err)
		}
	}
	return usage{cpu: cpuTime(g.agent.PID()) - before}, nil
}

// writeInputJob returns a job with one partition that has all files of a directory.
func (g scalingBench) writeInputJob(name, dir string) (string, error) {
	return g.writeJob(name,
		fmt.Sprintf(
			"job %q {\n  input \"in\" {\n    source = %q\n    mount  = \"/in\"\n  }\n  split {\n    glob       = \"/**\"\n"+
				"    batch_size = 1000000\n  }",
			name, dir), "")
}

// createFiles creates empty files in a directory.
func (g scalingBench) createFiles(dir string, n int) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create a directory: %w", err)
	}
	for i := range n {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("f%07d", i)), nil, 0o600); err != nil {
			return fmt.Errorf("create a file: %w", err)
		}
	}
	return nil
}

func (g scalingBench) plan(ctx context.Context, n int) (usage, error) {
	name := fmt.Sprint("plan", n)
	dir := filepath.Join(g.root, name)
	defer os.RemoveAll(dir)
	if err := g.createFiles(dir, n); err != nil {
		return usage{}, err
	}
	file, err := g.writeInputJob(name, dir)
	if err != nil {
		return usage{}, err
	}
	return g.medianCommand(ctx, g.agent, "job", "plan", file)
}

func (g scalingBench) deep(ctx context.Context, levels int) (usage, error) {
	name := fmt.Sprint("deep", levels)
	dir := filepath.Join(g.root, name)
	defer os.RemoveAll(dir)
	if err := g.createFiles(dir+strings.Repeat("/d", levels), 10); err != nil {
		return usage{}, err
	}
	file, err := g.writeInputJob(name, dir)
	if err != nil {
		return usage{}, err
	}
	return g.medianCommand(ctx, g.agent, "job", "run", "-q", file)
}

func (g scalingBench) partitions(ctx context.Context, n int) (usage, error) {
	job, err := g.agent.parseNoopJob(ctx, "mock", n, "")
	if err != nil {
		return usage{}, err
	}
	reply, err := g.agent.api.Submit(ctx, api.SubmitRequest{Job: job, Hold: true})
	if err != nil {
		return usage{}, fmt.Errorf("submit: %w", err)
	}
	return g.medianCommand(ctx, g.agent, "partition", "list", string(reply.Run.ID))
}

func (g scalingBench) logs(ctx context.Context, n int) (usage, error) {
	job, err := g.agent.parseNoopJob(ctx, "mock", n, "")
	if err != nil {
		return usage{}, err
	}
	job.Name = fmt.Sprint("logs", n)
	if _, err := g.agent.runJob(ctx, job, watchInterval, nil); err != nil {
		return usage{}, err
	}
	return g.medianCommand(ctx, g.agent, "job", "logs", job.Name)
}

const (
	listedFiles = 100
	// listedRequests is the most requests for a file: one to learn its size and version, one to read it.
	listedRequests = 2
)

// requests counts the requests that a web server gets for each file of a list of URLs, the first time that a node reads it.
func (b *bench) requests(ctx context.Context) error {
	n := b.scaled(listedFiles)
	var requests atomic.Int64
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/list" {
			for i := range n {
				fmt.Fprintf(w, "%d.txt\n", i)
			}
			return
		}
		requests.Add(1)
		w.Header().Set("ETag", fmt.Sprintf("%q", r.URL.Path))
		http.ServeContent(w, r, "", bucketTime, strings.NewReader(r.URL.Path))
	}))
	defer web.Close()
	ca := filepath.Join(b.root, "list.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600); err != nil {
		return fmt.Errorf("write the web server's certificate: %w", err)
	}
	a, err := b.startCombined(ctx, mockOnly, fmt.Sprintf("https \"127.0.0.1\" {\n private = true\n ca_file = %q\n}", ca))
	if err != nil {
		return err
	}
	defer a.stop()
	file, err := scalingBench{b, a}.writeInputJob("urls", web.URL+"/list#list")
	if err != nil {
		return err
	}
	if _, err := b.runCommand(ctx, a, "job", "run", "-q", file); err != nil {
		return err
	}
	b.add(Figure{Name: "requests for a file of a list of URLs", Value: float64(requests.Load()) / float64(n), Unit: "requests",
		Target: listedRequests, AtMost: true, Detail: fmt.Sprintf("%d files", n)})
	return nil
}

// oldRuns is the usual number of finished runs in a cluster.
const oldRuns = 300

// oldRuns measures the cost of finished runs: the list of all runs, and a restart until the next run has ended, after an orderly end and
// after a kill.
func (b *bench) oldRuns(ctx context.Context) error {
	conf, err := b.newConfig("old-runs", harness.ServerBlock(keepAllRuns)+harness.ClientBlock(mockOnly))
	if err != nil {
		return err
	}
	var a *process
	defer func() {
		if a != nil {
			a.stop()
		}
	}()
	var job sheaf.Job
	// next starts the agent, and returns its CPU time until it has run a job.
	next := func() (time.Duration, error) {
		if a, err = b.startConfig(ctx, conf); err != nil {
			return 0, err
		}
		if job.Name == "" {
			if job, err = a.parseNoopJob(ctx, "mock", 1, ""); err != nil {
				return 0, err
			}
		}
		_, err := a.runJob(ctx, job, 0, nil)
		return cpuTime(a.PID()), err
	}
	if _, err := next(); err != nil {
		return err
	}
	n := b.scaled(oldRuns)
	var list, afterStop, killed [3]time.Duration
	submitted := 1
	for i, runs := range []int{1, n, growthFactor * n} {
		if err := a.submitMany(ctx, job, runs-submitted); err != nil {
			return err
		}
		submitted = runs
		if err := a.waitAllRuns(ctx); err != nil {
			return err
		}
		u, err := b.medianCommand(ctx, a, "job", "list")
		if err != nil {
			return err
		}
		list[i] = u.cpu
		a.stop()
		if afterStop[i], err = next(); err != nil {
			return err
		}
		a.Kill()
		if killed[i], err = next(); err != nil {
			return err
		}
	}
	b.addGrowth("finished runs, listed", n, list[0], list[1], list[2])
	b.addGrowth("finished runs, at a restart", n, afterStop[0], afterStop[1], afterStop[2])
	b.addGrowth("finished runs, at a restart after a kill", n, killed[0], killed[1], killed[2])
	return nil
}
