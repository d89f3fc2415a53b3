package regions

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// ledger is a run over all regions. Each execution adds a line to a file of its node, and writes the same line to its
// output. The merged result is a book with the line of each partition in order.
type ledger struct {
	f            *federation
	t            *testing.T
	home         *region
	run          string
	size         int    // in partitions
	executionDir string // directory with a file for each node
	gate         string // file that the first partitions of each region wait for
}

// gatedPerRegion is how many partitions of each region wait for release, so that all regions are busy when a test's faults
// happen.
const gatedPerRegion = 4

// script is the task. It uses the shell's own commands, since starting programs is slow.
const script = `echo "$SHEAF_PARTITION_INDEX $SHEAF_ATTEMPT" >>"$EXECUTED"
while [ $((SHEAF_PARTITION_INDEX % SHARE)) -lt "$HELD" ] && [ ! -e "$GATE" ]; do sleep 0.1; done
echo "$SHEAF_PARTITION_INDEX $SHEAF_ATTEMPT" >"$SHEAF_OUTPUT_BOOK/book"`

// newLedger submits a ledger to its home region, with a share of that many partitions for each region.
func (f *federation) newLedger(t *testing.T, name string, home *region, share int, unreachable string) *ledger {
	t.Helper()
	l := &ledger{f: f, t: t, home: home, run: name, executionDir: filepath.Join(f.dir, name), gate: filepath.Join(f.dir, name+".gate")}
	if err := os.Mkdir(l.executionDir, 0o755); err != nil {
		t.Fatal(err)
	}
	shares := ""
	for _, r := range f.regions() {
		shares += fmt.Sprintf("    region %q {\n      count = %d\n    }\n", r.name, share)
		l.size += share
	}
	home.Submit(name, fmt.Sprintf(`
job "ledger" {
  backups = false
  multiregion {
%s
    unreachable = %q
    grace       = %q
  }
  task "write" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", %q]
    }
    env = {
      EXECUTED = "%s/${node.name}"
      GATE     = %q
      SHARE    = "%d"
      HELD     = "%d"
    }
    resources {
      cpu    = 20
      memory = 16
    }
  }
  output "book" {
    path  = "/book"
    merge = "concat"
  }
  failure {
    tolerate = "50%%"
  }
}`, shares, unreachable, grace, escapeHCL(script), l.executionDir, l.gate, share, gatedPerRegion))
	return l
}

// escapeHCL protects references to shell variables from HCL.
func escapeHCL(content string) string { return strings.ReplaceAll(content, "${", "$${") }

// release lets the partitions that wait end.
func (l *ledger) release() {
	l.t.Helper()
	harness.WriteFile(l.t, l.gate, "")
}

// waitFor waits until the run satisfies cond.
func (l *ledger) waitFor(desc string, cond func(sheaf.RunSummary) bool) sheaf.RunSummary {
	l.t.Helper()
	home := connect(l.home.Clients[0], l.home.name, l.f.rootToken)
	return harness.WaitRun(l.t, desc, func() (sheaf.RunSummary, error) { return harness.ReadRun(home, l.run) }, cond)
}

// waitMidway waits until every region runs all its partitions that wait for release, and others are committed.
func (l *ledger) waitMidway() {
	l.t.Helper()
	l.waitFor("the run is under way everywhere", func(s sheaf.RunSummary) bool {
		share, waiting := l.size/len(l.f.regions()), 0
		for _, lines := range l.executions() {
			for _, line := range lines {
				var index, attempt int
				if _, err := fmt.Sscan(line, &index, &attempt); err == nil && index%share < gatedPerRegion {
					waiting++
				}
			}
		}
		return s.Partitions.Succeeded > 0 && waiting >= gatedPerRegion*len(l.f.regions())
	})
}

// waitEnd waits for the end of the run.
func (l *ledger) waitEnd() sheaf.RunSummary {
	l.t.Helper()
	return l.waitFor("it ends", harness.Finished)
}

// executions returns the line of each execution, by node.
func (l *ledger) executions() map[string][]string {
	l.t.Helper()
	entries, err := os.ReadDir(l.executionDir)
	if err != nil {
		l.t.Fatal(err)
	}
	all := map[string][]string{}
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(l.executionDir, e.Name()))
		if err != nil {
			l.t.Fatal(err)
		}
		all[e.Name()] = strings.Split(strings.TrimSpace(string(b)), "\n")
	}
	return all
}

// check compares the merged result, downloaded through another region, with what was executed. It has one line for each
// partition that has succeeded, in order, and each line is from exactly one execution. check returns how many
// executions there were.
func (l *ledger) check(via *region) (executions int) {
	l.t.Helper()
	start := time.Now()
	defer func() {
		l.t.Logf("%s: %d executions, checked in %s", l.run, executions, time.Since(start).Round(time.Millisecond))
	}()
	want := l.succeeded()
	out, err := os.MkdirTemp(l.f.dir, "result-")
	if err != nil {
		l.t.Fatal(err)
	}
	if _, err := l.f.command(via.Clients[1], "job", "results", "-region", l.home.name, "-o", out, l.run); err != nil {
		l.t.Fatal(err)
	}
	book, err := os.ReadFile(filepath.Join(out, "outputs", "book", "book"))
	if err != nil {
		l.t.Fatal(err)
	}
	times := map[string]int{}
	for _, lines := range l.executions() {
		for _, line := range lines {
			times[line]++
			executions++
		}
	}
	lines := strings.Split(strings.TrimSpace(string(book)), "\n")
	if len(lines) != len(want) {
		l.t.Errorf("book of %s: got %d lines, want %d", l.run, len(lines), len(want))
	}
	for i := range min(len(lines), len(want)) {
		if index, _, _ := strings.Cut(lines[i], " "); index != strconv.Itoa(want[i]) || times[lines[i]] != 1 {
			l.t.Fatalf("line %d of the book of %s: got %q, want partition %d; it was executed %d times",
				i, l.run, lines[i], want[i], times[lines[i]])
		}
	}
	return executions
}

// duplicates lists the executions of partitions that were executed more than once.
func (l *ledger) duplicates() (all []string) {
	l.t.Helper()
	via := map[string][]string{} // executions by partition
	for node, lines := range l.executions() {
		for _, line := range lines {
			index, attempt, _ := strings.Cut(line, " ")
			via[index] = append(via[index], fmt.Sprintf("%s (attempt %s on %s)", index, attempt, node))
		}
	}
	for _, executions := range via {
		if len(executions) > 1 {
			all = append(all, executions...)
		}
	}
	slices.Sort(all)
	return all
}

// succeeded returns the numbers of the partitions that have succeeded.
func (l *ledger) succeeded() (all []int) {
	l.t.Helper()
	for _, p := range l.home.Partitions(l.run) {
		if p.State == sheaf.PartitionSucceeded {
			all = append(all, p.Index)
		}
	}
	return all
}
