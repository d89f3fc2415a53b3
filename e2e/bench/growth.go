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
	"github.com/sheaf-run/agent/e2e/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	growthTimes  = 10  // how much larger the large size is
	growthTarget = 1.5 // times the cost of an item, or the memory
	// growthLeast is the least CPU time that the small size counts as. Less cannot be measured.
	growthLeast = 20 * time.Millisecond
)

// growing is work whose cost should grow no faster than its size.
type growing struct {
	what string
	size int // the usual size
	// cost makes work of a size, and returns what it took.
	cost func(ctx context.Context, size int) (use, error)
	flat bool // the command's memory should not grow
}

// growth compares the cost of an item at the usual size and at ten times that. It counts CPU time, which is about the
// same on a busy machine, without what a single item takes.
func (b *bench) growth(ctx context.Context) error {
	a, err := b.startDev(ctx, "growth")
	if err != nil {
		return err
	}
	defer a.stop()
	if err := a.clientReady(ctx); err != nil {
		return err
	}
	g := grower{b, a}
	for _, w := range []growing{
		{what: "locals of a jobspec", size: 500, cost: g.locals},
		{what: "files of one partition, fetched", size: 200, cost: g.fetch},
		{what: "files of a result, browsed", size: 10_000, cost: g.browsed},
		{what: "files of one partition, planned", size: 10_000, cost: g.plan},
		{what: "levels of directories above ten files", size: 100, cost: g.deep},
		{what: "partitions listed", size: 20_000, cost: g.partitions, flat: true},
		{what: "partitions that printed nothing, and their logs", size: 1_000, cost: g.logs, flat: true},
	} {
		if err := b.compare(ctx, w); err != nil {
			return fmt.Errorf("%s: %w", w.what, err)
		}
	}
	if err := b.requests(ctx); err != nil {
		return err
	}
	return b.oldRuns(ctx)
}

// compare measures work of both sizes.
func (b *bench) compare(ctx context.Context, w growing) error {
	n := b.scaled(w.size)
	var of [3]use
	for i, size := range []int{1, n, growthTimes * n} {
		var err error
		if of[i], err = w.cost(ctx, size); err != nil {
			return err
		}
	}
	b.addGrowth(w.what, n, of[0].cpu, of[1].cpu, of[2].cpu)
	if w.flat {
		b.add(Figure{What: w.what + ": memory of the command at ten times the size", Value: float64(of[2].memory) / float64(of[1].memory),
			Unit: "x", Target: growthTarget, AtMost: true,
			Detail: fmt.Sprintf("%d MB, then %d MB", of[1].memory/1e6, of[2].memory/1e6)})
	}
	return nil
}

// addGrowth adds a figure of the CPU time for 1, n and ten times n items.
func (b *bench) addGrowth(what string, n int, one, usual, large time.Duration) {
	small := max(usual-one, growthLeast)
	b.add(Figure{What: what + ": cost of one at ten times the size", Value: float64(max(large-one, 0)) / float64(small) / growthTimes,
		Unit: "x", Target: growthTarget, AtMost: true,
		Detail: fmt.Sprintf("%d: %d ms of CPU, %d: %d ms", n, usual.Milliseconds(), growthTimes*n, large.Milliseconds())})
}

// grower makes the work.
type grower struct {
	*bench
	agent *process
}

// spec writes a job whose task does nothing. before is in the job, config in the config of its driver.
func (g grower) spec(name, before, config string) (string, error) {
	file := filepath.Join(g.root, name+".hcl")
	text := fmt.Sprintf("%s\n  task \"t\" {\n    driver = \"mock\"\n    config {\n%s\n    }\n  }\n}\n", before, config)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return "", fmt.Errorf("write a job: %w", err)
	}
	return file, nil
}

func (g grower) locals(ctx context.Context, n int) (use, error) {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, "  l%d = \"a\"\n", i)
	}
	file, err := g.spec("locals", "locals {\n"+text.String()+"}\njob \"locals\" {", "")
	if err != nil {
		return use{}, err
	}
	return g.repeated(ctx, nil, "job", "validate", file)
}

// made runs a job whose partitions make n files each, in a folder of their own.
func (g grower) made(ctx context.Context, name string, partitions, n int) error {
	var files strings.Builder
	for i := range n {
		fmt.Fprintf(&files, "        \"/out/f%d\" = \"x\"\n", i)
	}
	before := fmt.Sprintf("job %q {\n  count = %d\n  output \"out\" {\n    path  = \"/out\"\n    merge = \"none\"\n  }", name, partitions)
	file, err := g.spec(name, before, "      outputs = {\n"+files.String()+"      }")
	if err == nil {
		_, err = g.command(ctx, g.agent, "job", "run", "-q", file)
	}
	return err
}

func (g grower) fetch(ctx context.Context, n int) (use, error) {
	name := fmt.Sprint("fetch", n)
	if err := g.made(ctx, name, 1, n); err != nil {
		return use{}, err
	}
	return g.command(ctx, g.agent, "job", "results", name, "-o", filepath.Join(g.root, name))
}

// browsed lists the folders of a result, one a page, and reads a file of each.
func (g grower) browsed(ctx context.Context, n int) (use, error) {
	const each = 100
	name, folders := fmt.Sprint("browsed", n), max(1, n/each)
	if err := g.made(ctx, name, folders, each); err != nil {
		return use{}, err
	}
	before := computed(g.agent.PID())
	read := api.Read{Params: url.Values{"per_page": {"1"}}}
	for i := range folders {
		page, m, err := g.agent.api.Folder(ctx, name, "out", read)
		if err != nil || len(page.Entries) != 1 || page.Files != folders*each || (m.NextToken == "") != (i == folders-1) {
			return use{}, errors.Join(fmt.Errorf("page %d of %d is %+v", i, folders, page), err)
		}
		read.Params.Set("next_token", m.NextToken)
		body, err := g.agent.api.MergedFile(ctx, name, "out/"+page.Entries[0].Name+"/f7")
		if err != nil {
			return use{}, err
		}
		_, err = io.Copy(io.Discard, body)
		if err := errors.Join(err, body.Close()); err != nil {
			return use{}, fmt.Errorf("read a file of page %d: %w", i, err)
		}
	}
	return use{cpu: computed(g.agent.PID()) - before}, nil
}

// over returns a job with one partition that has all files of a folder.
func (g grower) over(name, dir string) (string, error) {
	return g.spec(name,
		fmt.Sprintf(
			"job %q {\n  input \"in\" {\n    source = %q\n    mount  = \"/in\"\n  }\n  split {\n    glob       = \"/**\"\n    batch_size = 1000000\n  }",
			name, dir), "")
}

// files makes empty files in a folder.
func (g grower) files(dir string, n int) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make a folder: %w", err)
	}
	for i := range n {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("f%07d", i)), nil, 0o600); err != nil {
			return fmt.Errorf("make a file: %w", err)
		}
	}
	return nil
}

func (g grower) plan(ctx context.Context, n int) (use, error) {
	name := fmt.Sprint("plan", n)
	dir := filepath.Join(g.root, name)
	defer os.RemoveAll(dir)
	if err := g.files(dir, n); err != nil {
		return use{}, err
	}
	file, err := g.over(name, dir)
	if err != nil {
		return use{}, err
	}
	return g.repeated(ctx, g.agent, "job", "plan", file)
}

func (g grower) deep(ctx context.Context, levels int) (use, error) {
	name := fmt.Sprint("deep", levels)
	dir := filepath.Join(g.root, name)
	defer os.RemoveAll(dir)
	if err := g.files(dir+strings.Repeat("/d", levels), 10); err != nil {
		return use{}, err
	}
	file, err := g.over(name, dir)
	if err != nil {
		return use{}, err
	}
	return g.repeated(ctx, g.agent, "job", "run", "-q", file)
}

func (g grower) partitions(ctx context.Context, n int) (use, error) {
	job, err := g.agent.job(ctx, "mock", n, "")
	if err != nil {
		return use{}, err
	}
	reply, err := g.agent.api.Submit(ctx, api.SubmitRequest{Job: job, Hold: true})
	if err != nil {
		return use{}, fmt.Errorf("submit: %w", err)
	}
	return g.repeated(ctx, g.agent, "partition", "list", string(reply.Run.ID))
}

func (g grower) logs(ctx context.Context, n int) (use, error) {
	job, err := g.agent.job(ctx, "mock", n, "")
	if err != nil {
		return use{}, err
	}
	job.Name = fmt.Sprint("logs", n)
	if _, err := g.agent.runJob(ctx, job, watchPause, nil); err != nil {
		return use{}, err
	}
	return g.repeated(ctx, g.agent, "job", "logs", job.Name)
}

const (
	listedFiles = 100
	// listedRequests is the most requests for a file: one to learn its size and version, one to read it.
	listedRequests = 2
)

// requests counts how often a web server is asked for each file of a list of URLs, the first time that a node reads it.
func (b *bench) requests(ctx context.Context) error {
	n := b.scaled(listedFiles)
	var asked atomic.Int64
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/list" {
			for i := range n {
				fmt.Fprintf(w, "%d.txt\n", i)
			}
			return
		}
		asked.Add(1)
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
	file, err := grower{b, a}.over("urls", web.URL+"/list#list")
	if err != nil {
		return err
	}
	if _, err := b.command(ctx, a, "job", "run", "-q", file); err != nil {
		return err
	}
	b.add(Figure{What: "requests for a file of a list of URLs", Value: float64(asked.Load()) / float64(n), Unit: "requests",
		Target: listedRequests, AtMost: true, Detail: fmt.Sprintf("%d files", n)})
	return nil
}

// oldRuns is how many runs of a cluster are over.
const oldRuns = 300

// oldRuns measures what runs that are over cost: the list of all runs, and a restart until the next run has ended, after
// an orderly end and after a kill.
func (b *bench) oldRuns(ctx context.Context) error {
	conf, err := b.newConfig("old-runs", harness.ServerBlock(smallRetention)+harness.ClientBlock(mockOnly))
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
			if job, err = a.job(ctx, "mock", 1, ""); err != nil {
				return 0, err
			}
		}
		_, err := a.runJob(ctx, job, 0, nil)
		return computed(a.PID()), err
	}
	if _, err := next(); err != nil {
		return err
	}
	n := b.scaled(oldRuns)
	var list, orderly, killed [3]time.Duration
	have := 1
	for i, runs := range []int{1, n, growthTimes * n} {
		if err := a.askFor(ctx, job, runs-have); err != nil {
			return err
		}
		have = runs
		if err := a.waitAllRuns(ctx); err != nil {
			return err
		}
		u, err := b.repeated(ctx, a, "job", "list")
		if err != nil {
			return err
		}
		list[i] = u.cpu
		a.stop()
		if orderly[i], err = next(); err != nil {
			return err
		}
		a.Kill()
		if killed[i], err = next(); err != nil {
			return err
		}
	}
	b.addGrowth("runs that are over, listed", n, list[0], list[1], list[2])
	b.addGrowth("runs that are over, at a restart", n, orderly[0], orderly[1], orderly[2])
	b.addGrowth("runs that are over, at a restart after a kill", n, killed[0], killed[1], killed[2])
	return nil
}
