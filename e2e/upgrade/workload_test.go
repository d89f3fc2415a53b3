package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// The jobs that work submits in turn. They use splits, secrets, retries, both kinds of merges, a reduce, and the result of another run.
const (
	ledgerJob = `job "ledger" {
  backups = false
  input "lines" {
    source = "file://%s"
    mount  = "/lines"
  }
  split {
    glob = "/*"
  }
  task "copy" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", <<-E
        [ "$WORD" = abracadabra ] || exit 9
        sleep 0.1
        [ $((SHEAF_PARTITION_INDEX %% 5))$SHEAF_ATTEMPT != 01 ] || exit 7
        cat $SHEAF_INPUT_LINES/* | tee $SHEAF_OUTPUT_PAGES/$SHEAF_PARTITION_INDEX >$SHEAF_OUTPUT_BOOK/book
      E
      ]
    }
    secret "word" {
      env = "WORD"
    }
  }
  output "book" {
    path  = "/book"
    merge = "concat"
  }
  output "pages" {
    path = "/pages"
  }
  retry {
    attempts = 3
    delay    = "10ms"
  }
}`
	countJob = `job "count" {
  count = 3
  input "book" {
    source = "job://ledger/book"
    mount  = "/book"
  }
  task "lines" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "wc -l <$SHEAF_INPUT_BOOK/book >$SHEAF_OUTPUT_LINES/lines"]
    }
  }
  output "lines" {
    path  = "/lines"
    merge = "concat"
  }
  reduce "sum" {
    task "add" {
      driver = "exec"
      config {
        command = "sh"
        args    = ["-c", "s=0; for n in $(cat $SHEAF_INPUT_LINES/lines); do s=$((s + n)); done; echo $s >$SHEAF_OUTPUT_SUM/sum"]
      }
    }
    output "sum" {
      path = "/sum"
    }
  }
}`
	manyJob = `job "many" {
  count = 200
  task "nothing" {
    driver = "mock"
    config {
      duration = "5ms"
    }
  }
}`
)

// pages is the number of partitions of a ledger.
const pages = 8

// page returns the input and output of a partition of a ledger.
func page(i int) string { return fmt.Sprintf("page %02d of the book\n", i) }

// kinds holds the number of partitions of each job.
var kinds = []struct {
	name       string
	partitions int
}{{"ledger", pages}, {"count", 3}, {"many", 200}}

// workload submits runs continuously and checks each result.
type workload struct {
	t     *testing.T
	c     *cluster
	specs []string    // files for the command line
	jobs  []sheaf.Job // the same for the API
	// binaries are the command lines that take turns with the API. They change only while no run is in progress.
	binaries []string

	mu             sync.Mutex
	done           []finishedRun
	commits        map[string][]sheaf.Event // the PartitionsSucceeded events of each run
	lastEventIndex uint64                   // index of the last event

	stopping chan struct{}
	workers  sync.WaitGroup
}

// finishedRun is a run that has ended and was checked.
type finishedRun struct {
	run   string
	kind  int
	after int // number of runs that had ended when it was submitted
}

// workers is the number of runs in progress at any time.
const workers = 2

// newWorkload creates the jobs, and runs the one whose result the others read.
func newWorkload(t *testing.T, c *cluster, binaries ...string) *workload {
	t.Helper()
	w := &workload{t: t, c: c, binaries: binaries, commits: map[string][]sheaf.Event{}, stopping: make(chan struct{})}
	lines := filepath.Join(c.Shared, "lines")
	if err := os.Mkdir(lines, 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range pages {
		if err := os.WriteFile(filepath.Join(lines, fmt.Sprintf("%02d", i)), []byte(page(i)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for i, content := range []string{fmt.Sprintf(ledgerJob, lines), countJob, manyJob} {
		w.specs = append(w.specs, filepath.Join(c.Dir, kinds[i].name+".hcl"))
		harness.WriteFile(t, w.specs[i], content)
		w.jobs = append(w.jobs, c.Parse(content))
	}
	harness.Query(c.Cluster, "store a secret", func(ctx context.Context, a *harness.Agent) (sheaf.SecretStub, error) {
		return a.API.PutSecret(ctx, "default", "word", api.SecretPut{Value: []byte("abracadabra"), Jobs: []string{"*"}})
	})
	if !w.runOne("first", 0, 0) {
		t.FailNow()
	}
	return w
}

// startWorkload creates the jobs, and keeps submitting them until stop.
func startWorkload(t *testing.T, c *cluster, binaries ...string) *workload {
	t.Helper()
	w := newWorkload(t, c, binaries...)
	for i := range workers {
		w.workers.Go(func() {
			for n := i; ; n++ {
				select {
				case <-w.stopping:
					return
				default:
				}
				if !w.runOne(fmt.Sprintf("run-%d-%d", i, n), n%len(kinds), n) {
					return
				}
			}
		})
	}
	t.Cleanup(w.stop)
	w.followEvents()
	return w
}

// stop waits for the runs in progress.
func (w *workload) stop() {
	select {
	case <-w.stopping:
	default:
		close(w.stopping)
	}
	w.workers.Wait()
}

// runEach runs each job once, and stops the test unless all succeed. The IDs of the runs begin with a prefix.
func (w *workload) runEach(prefix string) {
	w.t.Helper()
	for kind := range kinds {
		if !w.runOne(prefix+"-"+kinds[kind].name, kind, kind) {
			w.t.FailNow()
		}
	}
}

// runOne submits a run, waits for its end, and checks the result. It reports whether the run succeeded.
func (w *workload) runOne(run string, kind, n int) bool {
	w.mu.Lock()
	after := len(w.done)
	w.mu.Unlock()
	if err := w.submit(run, kind, n); err != nil {
		w.t.Errorf("submit %s: %v", run, err)
		return false
	}
	var s sheaf.RunSummary
	if !harness.Eventually(harness.Timeout, func() bool {
		var err error
		if s, err = w.c.Summary(run); err != nil {
			w.t.Errorf("%s was accepted: %v", run, err)
		}
		return err != nil || s.Status.Terminal()
	}) {
		w.t.Errorf("%s does not end: %+v", run, s)
		return false
	}
	if w.t.Failed() || !w.check(run, kind, s, w.binaryFor(n+1)) {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.done = append(w.done, finishedRun{run, kind, after})
	return true
}

// submit submits a run. Every other ledger uses a command line.
func (w *workload) submit(run string, kind, n int) error {
	_, err := harness.TryQuery(w.c.Cluster, func(ctx context.Context, a *harness.Agent) (struct{}, error) {
		if binary := w.binaryFor(n); kind == 0 && binary != "" {
			_, err := harness.Command{Binary: binary, Env: a.Env()}.Run("job", "run", "-detach", "-id", run, w.specs[kind]).Output()
			return struct{}{}, err
		}
		_, err := a.API.Submit(ctx, api.SubmitRequest{ID: sheaf.RunID(run), Job: w.jobs[kind]})
		return struct{}{}, err
	})
	return err
}

// binaryFor returns the command line to use for the nth run, or "" for the API.
func (w *workload) binaryFor(n int) string {
	if n%2 == 1 {
		return ""
	}
	return w.binaries[n/2%len(w.binaries)]
}

// check reads a result, with a command line if there is one, and compares it with the expected one.
func (w *workload) check(run string, kind int, s sheaf.RunSummary, binary string) bool {
	n := kinds[kind].partitions
	if s.Status != sheaf.RunSucceeded || s.Partitions != (sheaf.PartitionCounts{Total: n, Succeeded: n}) {
		w.t.Errorf("%s: got %+v, want all partitions succeeded", run, s)
		return false
	}
	read := w.files
	if binary != "" {
		read = func(run string) (map[string]string, error) { return w.c.download(binary, run) }
	}
	return w.checkFiles(run, kind, read)
}

// checkFiles reads a result, and compares it with the expected one.
func (w *workload) checkFiles(run string, kind int, read func(run string) (map[string]string, error)) bool {
	want := map[string]string{}
	switch kind {
	case 0:
		for i := range pages {
			want[fmt.Sprint("pages/", i)] = page(i)
			want["book/book"] += page(i)
		}
	case 1:
		want["lines/lines"], want["sum/sum"] = strings.Repeat(fmt.Sprintln(pages), kinds[kind].partitions),
			fmt.Sprintln(kinds[kind].partitions*pages)
	default:
		return true // it has no outputs
	}
	got, err := read(run)
	if err != nil || !maps.Equal(got, want) {
		w.t.Errorf("%s: got result %q, %v, want %q", run, got, err, want)
		return false
	}
	return true
}

// files reads a result with the API.
func (w *workload) files(run string) (map[string]string, error) {
	return harness.TryQuery(w.c.Cluster, func(ctx context.Context, a *harness.Agent) (map[string]string, error) {
		all := map[string]string{}
		err := a.API.Result(ctx, run, func(f sheaf.File) error {
			for _, part := range f.Parts {
				r, err := a.API.File(ctx, run, part, f.Output, cmp.Or(part.Path, f.Path), 0)
				if err != nil {
					return err
				}
				content, err := io.ReadAll(r)
				if err := errors.Join(err, r.Close()); err != nil {
					return err
				}
				all[f.Output+"/"+f.Path] += string(content)
			}
			return nil
		})
		return all, err
	})
}

// download reads a result with a command line.
func (c *cluster) download(binary, run string, flags ...string) (map[string]string, error) {
	dir, err := os.MkdirTemp(c.Dir, "result-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if _, err := harness.TryQuery(c.Cluster, func(_ context.Context, a *harness.Agent) (string, error) {
		return harness.Command{Binary: binary,
			Env: a.Env()}.Run(append([]string{"job", "results", "-o", filepath.Join(dir, "result"), run}, flags...)...).Output()
	}); err != nil {
		return nil, err
	}
	all := map[string]string{}
	files, err := filepath.Glob(filepath.Join(dir, "result", "outputs", "*", "*"))
	for _, path := range files {
		content, readErr := os.ReadFile(path)
		err = errors.Join(err, readErr)
		all[filepath.Base(filepath.Dir(path))+"/"+filepath.Base(path)] = string(content)
	}
	return all, err
}

// finishedRuns returns the runs that have ended and were checked.
func (w *workload) finishedRuns() []finishedRun {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.done)
}

// waitProgress waits until a run of each kind, submitted from now on, has succeeded.
func (w *workload) waitProgress() {
	w.t.Helper()
	w.mu.Lock()
	from := len(w.done)
	w.mu.Unlock()
	harness.WaitFor(w.t, "runs of each kind succeed", func() bool {
		if w.t.Failed() {
			w.t.FailNow()
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		ended := map[int]bool{}
		for _, d := range w.done[from:] {
			ended[d.kind] = ended[d.kind] || d.after >= from
		}
		return len(ended) == len(kinds) && ended[0] && ended[1] && ended[2]
	})
}

// checkAll checks that every run still exists as it ended, and that all results read back.
func (w *workload) checkAll() {
	w.t.Helper()
	w.checkRuns(w.finishedRuns())
}

// checkRuns is checkAll for some of the runs.
func (w *workload) checkRuns(done []finishedRun) {
	w.t.Helper()
	semaphore := make(chan struct{}, workers)
	var wg sync.WaitGroup
	for i, d := range done {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			s, err := w.c.Summary(d.run)
			if err != nil {
				w.t.Errorf("%s had succeeded: %v", d.run, err)
				return
			}
			w.check(d.run, d.kind, s, w.binaryFor(i))
		})
	}
	wg.Wait()
	w.t.Logf("%d runs are intact", len(done))
}
