package cluster

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// ledger is a run of the ledger job with its expected result: record i contains a nonce, and its entry is the nonce's
// hash.
type ledger struct {
	c          *cluster
	t          *testing.T
	run        string
	nonces     []string
	eventLog   string // file in which tasks record when they start and end
	gate       string // file that the later partitions wait for
	firstGated int    // first partition that waits
}

// newLedger submits a run with this many records, whose tasks take at least hold each. The later half waits for
// release, so that the run is still in progress when the test's faults happen, however slow the machine.
func newLedger(c *cluster, t *testing.T, name string, records int, hold time.Duration) *ledger {
	t.Helper()
	l := &ledger{c: c, t: t, run: name, eventLog: filepath.Join(c.Dir, name+".events"), gate: filepath.Join(c.Dir, name+".gate"),
		firstGated: records / 2}
	in := filepath.Join(c.Shared, name)
	if err := os.Mkdir(in, 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range records {
		nonce := rand.Text()
		l.nonces = append(l.nonces, nonce)
		harness.WriteFile(t, filepath.Join(in, fmt.Sprintf("%06d", i)), fmt.Sprintf("%06d %s\n", i, nonce))
	}
	spec := filepath.Join(c.Dir, name+".hcl")
	harness.WriteFile(t, spec, fmt.Sprintf(`
job "ledger" {
  backups = false
  input "records" {
    source = "file://%s"
    mount  = "/records"
  }
  split {
    glob = "/*"
  }
  task "hash" {
    driver = "exec"
    config {
      command = %q
    }
    env = {
      EVENT_LOG = %q
      HOLD    = %q
      GATE    = %q
      FREE    = "%d"
      NODE    = "${node.name}"
    }
    resources {
      cpu    = %d
      memory = 64
    }
  }
  output "entries" {
    path = "/entries"
  }
  output "book" {
    path  = "/book"
    merge = "concat"
  }
}`, in, ledgerTask, l.eventLog, hold, l.gate, l.firstGated, taskCPU))
	c.submitFile(spec, name)
	return l
}

// release lets the later partitions end.
func (l *ledger) release() {
	l.t.Helper()
	harness.WriteFile(l.t, l.gate, "")
}

// submitFile submits a run to one agent after another until one accepts it. The run has an ID, so repeated requests create
// only one run.
func (c *cluster) submitFile(spec, run string) {
	c.T.Helper()
	harness.Query(c.Cluster, "submit "+run, func(_ context.Context, a *harness.Agent) (string, error) {
		return a.Run("job", "run", "-detach", "-id", run, spec).Output()
	})
}

// downloadResult downloads the result of a run with the command line, from one agent after another. Files already downloaded
// are not fetched again.
func (c *cluster) downloadResult(run, out string) {
	c.T.Helper()
	harness.Query(c.Cluster, "read the result of "+run, func(_ context.Context, a *harness.Agent) (string, error) {
		return a.Run("job", "results", "-o", out, run).Output()
	})
}

// waitFor waits until the run satisfies cond.
func (l *ledger) waitFor(desc string, cond func(sheaf.RunSummary) bool) sheaf.RunSummary {
	l.t.Helper()
	return l.c.WaitRun(l.run, desc, cond)
}

// waitMidway waits until a share of the run is committed. Work is still in progress, because some partitions wait for
// release.
func (l *ledger) waitMidway() {
	l.t.Helper()
	l.waitFor(l.run+" is under way", func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded*10 >= len(l.nonces) })
}

// taskEvent is a line of the event log.
type taskEvent struct {
	ended     bool
	partition int
	attempt   uint32
	node      string
	time      time.Time
}

// events returns the tasks' records so far, in order.
func (l *ledger) events() (all []taskEvent) {
	l.t.Helper()
	f, err := os.Open(l.eventLog)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		l.t.Fatal(err)
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var t taskEvent
		var kind string
		var when int64
		if _, err := fmt.Sscan(lines.Text(), &kind, &t.partition, &t.attempt, &t.node, &when); err != nil {
			l.t.Fatalf("parse event %q: %v", lines.Text(), err)
		}
		t.ended, t.time = kind == "ended", time.Unix(0, when)
		all = append(all, t)
	}
	return all
}

// countEvents returns how many executions started, and how many of them ended.
func countEvents(all []taskEvent) (started, ended int) {
	for _, t := range all {
		if t.ended {
			ended++
		} else {
			started++
		}
	}
	return started, ended
}

// runningOn returns the partitions that started on a node and have not ended there, with their attempts.
func runningOn(all []taskEvent, node string) map[int]uint32 {
	running := map[int]uint32{}
	for _, t := range all {
		if t.node != node {
			continue
		}
		if t.ended {
			delete(running, t.partition)
		} else {
			running[t.partition] = t.attempt
		}
	}
	return running
}

// busiestClient waits until most clients run partitions of the run. It returns the client that runs the most, among those
// that run an unreleased one, because that client will still be busy when a fault hits it.
func (l *ledger) busiestClient() (busiest *harness.Agent) {
	l.t.Helper()
	l.waitFor("most clients run partitions of "+l.run, func(sheaf.RunSummary) bool {
		all, n, busy := l.events(), 0, 0
		busiest = nil
		for _, a := range l.c.Clients {
			running := runningOn(all, a.Name)
			if len(running) > 0 {
				busy++
			}
			waits := false
			for partition := range running {
				waits = waits || partition >= l.firstGated
			}
			if waits && len(running) > n {
				busiest, n = a, len(running)
			}
		}
		return busiest != nil && busy > len(l.c.Clients)/2
	})
	return busiest
}

// check waits until the run ends and compares its result with the expected one: exactly one entry per record, by name
// and digest, the book in order, and for each partition the output of the committed attempt.
func (l *ledger) check() []sheaf.Partition {
	l.t.Helper()
	s := l.waitFor(l.run+" ends", harness.Finished)
	n := len(l.nonces)
	if s.Status != sheaf.RunSucceeded || s.Partitions.Total != n || s.Partitions.Succeeded != n {
		l.t.Fatalf("want %d succeeded partitions, got %+v", n, s)
	}
	partitions := l.c.Partitions(l.run)
	if len(partitions) != n {
		l.t.Fatalf("want %d partitions, got %d", n, len(partitions))
	}
	for i, p := range partitions {
		if p.Index != i || p.State != sheaf.PartitionSucceeded {
			l.t.Errorf("partition %d: got %+v, want it succeeded", i, p)
		}
	}
	entries, book := map[string]bool{}, false
	for _, f := range harness.Query(l.c.Cluster, "read the result of "+l.run, l.files) {
		switch f.Output {
		case "entries":
			i, err := strconv.Atoi(f.Path)
			if err != nil || i < 0 || i >= n || f.SHA256 != digest(l.entry(i)) || entries[f.Path] {
				l.t.Errorf("unexpected or duplicate entry %s with digest %s", f.Path, f.SHA256)
			}
			entries[f.Path] = true
		case "book":
			book = true
			l.checkBook(f, partitions)
		}
	}
	if len(entries) != n || !book {
		l.t.Errorf("got %d entries, want %d; has a book: %v", len(entries), n, book)
	}
	return partitions
}

// checkBook checks the book, which has one line per partition, in order.
func (l *ledger) checkBook(f sheaf.File, partitions []sheaf.Partition) {
	l.t.Helper()
	if f.Path != "book" || len(f.Parts) != len(partitions) {
		l.t.Fatalf("got book %s in %d parts, want %d", f.Path, len(f.Parts), len(partitions))
	}
	for i, part := range f.Parts {
		if part.Partition != i || part.Attempt != partitions[i].Attempt || part.SHA256 != digest(l.line(i, part.Attempt)) {
			l.t.Errorf("part %d of the book: got %+v, want the output of %+v", i, part, partitions[i])
		}
	}
}

// entry returns the entry that the task writes for record i.
func (l *ledger) entry(i int) string {
	return fmt.Sprintf("%06d %x\n", i, sha256.Sum256([]byte(l.nonces[i])))
}

// line returns the line that an attempt writes to the book.
func (l *ledger) line(i int, attempt uint32) string {
	return fmt.Sprintf("%d %d %s", i, attempt, l.entry(i))
}

func digest(environ string) string {
	sum := sha256.Sum256([]byte(environ))
	return hex.EncodeToString(sum[:])
}

// files reads the manifest of the merged result.
func (l *ledger) files(_ context.Context, a *harness.Agent) (files []sheaf.File, err error) {
	ctx, stop := context.WithTimeout(context.Background(), 10*probeTimeout)
	defer stop()
	err = a.API.Result(ctx, l.run, func(f sheaf.File) error {
		files = append(files, f)
		return nil
	})
	return files, err
}

// checkDownload downloads the whole result with the command line, which verifies it, and checks the bytes.
func (l *ledger) checkDownload(partitions []sheaf.Partition) {
	l.t.Helper()
	out := filepath.Join(l.c.Dir, l.run+".result")
	l.c.downloadResult(l.run, out)
	entries, err := os.ReadDir(filepath.Join(out, "outputs", "entries"))
	if err != nil || len(entries) != len(l.nonces) {
		l.t.Fatalf("download: got %d entries, want %d (%v)", len(entries), len(l.nonces), err)
	}
	book := ""
	for i, p := range partitions {
		book += l.line(i, p.Attempt)
		if got := harness.ReadFile(l.t, filepath.Join(out, "outputs", "entries", fmt.Sprintf("%06d", i))); got != l.entry(i) {
			l.t.Errorf("entry %d: got %q, want %q", i, got, l.entry(i))
		}
	}
	if got := harness.ReadFile(l.t, filepath.Join(out, "outputs", "book", "book")); got != book {
		l.t.Errorf("got book %q, want %q", got, book)
	}
}

// checkChainedJob runs another job that reads the entries of the result from all nodes that hold some.
func (l *ledger) checkChainedJob() {
	l.t.Helper()
	spec := filepath.Join(l.c.Dir, l.run+".chain.hcl")
	harness.WriteFile(l.t, spec, `
job "chain" {
  input "entries" {
    source = "job://ledger/entries"
    mount  = "/entries"
  }
  split {
    glob       = "/*"
    batch_size = 200
  }
  task "cat" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "cat $SHEAF_INPUT_ENTRIES/*"]
    }
  }
}`)
	run, out := l.run+"-chain", filepath.Join(l.c.Dir, l.run+".chain")
	l.c.submitFile(spec, run)
	if s := l.c.WaitRun(run, "it ends", harness.Finished); s.Status != sheaf.RunSucceeded {
		l.t.Fatalf("reader of %s: got %+v, want a successful run", l.run, s)
	}
	l.c.downloadResult(run, out)
	var want strings.Builder
	for i := range l.nonces {
		want.WriteString(l.entry(i))
	}
	if got := harness.ReadFile(l.t, filepath.Join(out, "stdout")); got != want.String() {
		l.t.Errorf("the reader's stdout: got %d bytes, want %d", len(got), want.Len())
	}
}

// commitsByNode returns how many partitions each node has committed, by node name.
func (l *ledger) commitsByNode(partitions []sheaf.Partition) map[string]int {
	l.t.Helper()
	names := map[sheaf.NodeID]string{}
	for name, n := range l.c.Nodes() {
		names[n.ID] = name
	}
	byNode := map[string]int{}
	for _, p := range partitions {
		byNode[names[p.Node]]++
	}
	return byNode
}
