package safety

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const (
	oneInterrupt  fault = "Ctrl-C"
	twoInterrupts fault = "Ctrl-C twice"
	lateKill      fault = "kill -9 while tasks end"
	fullDisk      fault = "full disk"

	doneDiskBytes = 1 << 20
)

var doneFaults = []fault{failure, kill, lateKill, oneInterrupt, twoInterrupts, fullDisk}

// doneTask gets the control directory of its run, its item and {out}. Its effect is its last event.
const doneTask = `set -e; echo "start $2" >>$1/events; cat $2 >$3; [ ! -e $1/fail/$2 ]
while [ -e $1/block/$2 ]; do touch $1/blocked; sleep 0.02; done; echo "effect $2" >>$1/events`

// doneHistory is a random sequence of runs with -done, in a working directory on a small disk.
type doneHistory struct {
	*history
	sweep, outDir string
	listed        []string
}

// TestDone: -done lists no item without its effect and its output, and runs no listed item.
func TestDone(t *testing.T) {
	for seed := 1; seed <= harness.Scale(2*len(doneFaults), 300); seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			h := &doneHistory{history: newHistory(t, seed), outDir: "out/"}
			if seed/len(doneFaults)%2 == 1 {
				h.sweep, h.outDir = "-sweep q=1", "out/q=1/"
			}
			h.check(syscall.Mount("tmpfs", h.dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=755,uid=%d", doneDiskBytes, h.user)))
			t.Cleanup(func() { h.check(syscall.Unmount(h.dir, syscall.MNT_DETACH)) })
			h.write(h.path("task.sh"), doneTask)
			h.runWith(doneFaults[seed%len(doneFaults)])
			for range 1 + h.random.IntN(harness.Scale(1, 4)) {
				h.runWith(pick(h.history, doneFaults...))
			}
			last := h.runWith(noFault)
			if last.code != 0 || len(h.listed) != len(h.items) {
				t.Errorf("got exit code %d and the list %q, want 0 and %q", last.code, h.listed, h.items)
			}
			if table := last.after["out/results.csv"]; h.sweep != "" && strings.Count(table, ",succeeded,") != len(h.items) {
				t.Errorf("got the table\n%swant a success for each of %q", table, h.items)
			}
		})
	}
}

// runWith adds items, and runs the command with a fault in the task of one of them.
func (h *doneHistory) runWith(f fault) *run {
	known := len(h.items)
	for range 2 + h.random.IntN(6) {
		item := fmt.Sprint("in/", len(h.items))
		h.items = append(h.items, item)
		h.write(h.path(item), item)
	}
	control, victim := fmt.Sprint(h.control, "/", known), pick(h.history, h.items[known:]...)
	h.write(control+"/events", "")
	blocks := f != noFault && f != failure
	if blocks {
		h.write(control+"/block/"+victim, "")
	} else if f == failure {
		h.write(control+"/fail/"+victim, "")
	}
	line := fmt.Sprintf("agent run -done list 'in/*' %s -j %d -o out -- sh task.sh %s {} {out}", h.sweep, 1+h.random.IntN(3), control)
	r := &run{fault: f, before: h.readTree(h.dir)}
	process := h.start(line)
	if blocks {
		h.inject(f, process, control)
	}
	r.code = h.wait(process)
	h.check(errors.Join(os.RemoveAll(control+"/block"), os.RemoveAll(h.path("filler"))))
	r.events, r.after = harness.ReadFile(h.t, control, "events"), h.readTree(h.dir)
	h.t.Logf("$ %s\nfault %q at %s, exit code %d, events %q\n%s", line, f, victim, r.code, r.events, process.Log())
	h.checkList(r, process.Log())
	return r
}

// inject applies a fault once a task is blocked.
func (h *doneHistory) inject(f fault, process *harness.Process, control string) {
	await := func(desc string, cond func() bool) {
		if harness.WaitFor(h.t, desc, func() bool { return cond() || !process.Running() }); !cond() {
			h.t.Fatalf("got %s, want the command to run until %s:\n%s", process.State(), desc, process.Log())
		}
	}
	await("a task blocks", func() bool { _, err := os.Stat(control + "/blocked"); return err == nil })
	switch f {
	case kill:
		process.Kill()
	case oneInterrupt, twoInterrupts:
		h.check(syscall.Kill(-process.PID(), syscall.SIGINT))
		await("it drains", func() bool { return strings.Contains(process.Log(), "Ctrl-C again") })
		if f == twoInterrupts {
			h.check(syscall.Kill(-process.PID(), syscall.SIGINT))
			return
		}
	case fullDisk: // blank lines leave space for only a part of a line in the last page of the list
		page := os.Getpagesize()
		list, err := os.OpenFile(h.path("list"), os.O_WRONLY|os.O_APPEND, 0)
		h.check(err)
		_, err = list.WriteString(strings.Repeat("\n", 2*page-3-len(harness.ReadFile(h.t, h.path("list")))%page))
		h.check(errors.Join(err, list.Close()))
		if err := os.WriteFile(h.path("filler"), make([]byte, doneDiskBytes), 0o644); !errors.Is(err, syscall.ENOSPC) {
			h.t.Fatalf("got %v, want a full disk", err)
		}
	}
	h.check(os.RemoveAll(control + "/block"))
	if f == lateKill {
		time.Sleep(time.Duration(h.random.IntN(60)) * time.Millisecond) // any moment is valid
		process.Kill()
	}
}

func (h *doneHistory) checkList(r *run, log string) {
	_, missing, _ := strings.Cut(log, "but are missing from")
	listed := strings.Fields(strings.NewReplacer("item=", "", "\tq=1", "").Replace(r.after["list"]))
	for _, item := range slices.Concat(h.items, listed) {
		wasListed, isListed, hasEffect := slices.Contains(h.listed, item), slices.Contains(listed, item), r.logged("effect", item)
		path := h.outDir + strings.TrimPrefix(item, "in/")
		switch output := r.after[path]; {
		case wasListed && (!isListed || r.logged("start", item)):
			h.t.Fatalf("got the list %q, want %s to stay listed and not to run", listed, item)
		case isListed && (output != item || !wasListed && !hasEffect):
			h.t.Fatalf("got %s listed with the output %q, want its effect and its output first", item, output)
		case !isListed && (r.fault == failure && hasEffect || r.fault == oneInterrupt && r.logged("start", item)):
			h.t.Fatalf("got the list %q, want %s to finish and be listed", listed, item)
		case !isListed && r.fault == fullDisk && hasEffect && output == item && r.before[path] == "" && !strings.Contains(missing, item):
			h.t.Fatalf("got the missing lines %q, want %s among them", missing, item)
		}
	}
	h.listed = listed
}
