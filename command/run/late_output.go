package run

import (
	"sync"

	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/internal/launcher"
)

// lateOutput collects what local workers print after their last replies. It belongs to no partition.
type lateOutput struct {
	mu sync.Mutex
	launcher.LateOutput
}

func (l *lateOutput) add(more launcher.LateOutput) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Stdout, l.Stderr = append(l.Stdout, more.Stdout...), append(l.Stderr, more.Stderr...)
	l.Lost, l.Killed = l.Lost+more.Lost, l.Killed || more.Killed
}

// noteWorkerRules says how workers differ from one program that loops over all items. A run cannot tell whether that has mattered.
func (r *Runner) noteWorkerRules() {
	if r.workerFlags.enabled && !r.workerFlags.feed { // a program makes many requests
		r.noteLack(flagjob.WorkerRules)
	}
}

// noteLateOutput says what remote workers lose. Their run ends before they do, so nobody learns whether they have lost anything.
func (t *clusterTarget) noteLateOutput() {
	if !t.workerFlags.enabled || t.workerFlags.feed { // a program makes many requests
		return
	}
	t.noteWorkerRules()
	lost, gone := "prints or writes", "; files written for one request are gone in the next"
	if !t.uploadsFiles() {
		lost, gone = "prints or writes to {out}", ""
	}
	t.noteLack("what a worker " + lost + " after its last reply is lost: close files before each reply" + gone)
}

// printLate prints the late output, once the workers have ended.
func (r *Runner) printLate(l *lateOutput) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.workerFlags.feed { // stdout has only events
		l.Stdout, l.Stderr = nil, append(l.Stdout, l.Stderr...)
	}
	if len(l.Stderr) > 0 {
		_, _ = r.UI.Stderr.Write(l.Stderr) // nowhere to report that
	}
	const remedy = "flush before each reply; to filter the output, pipe that of agent run"
	if len(l.Stdout) > 0 {
		if _, err := r.UI.Stdout.Write(l.Stdout); err != nil {
			l.Lost += len(l.Stdout)
		}
		r.UI.Warnf("a worker printed after its last reply: that output comes last, and -resume does not repeat it\n" + remedy)
	}
	if len(l.Stdout)+l.Lost > 0 {
		r.journal.Repeat(journal.NotReturned, "a worker printed after its last reply, and that output is missing now; "+
			"flush before each reply, and run without -resume")
	}
	if l.Killed {
		const killed = "a worker was killed because it did not exit within seconds of its last item: what it was writing is incomplete"
		r.UI.Warnf(killed + "\nwrite results before each reply, and exit at the end of $SHEAF_WORKER_IN")
		r.journal.Repeat(journal.NotReturned, killed)
	}
	if l.Lost > 0 {
		r.UI.Warnf("%d bytes that workers printed after their last replies are lost\n"+remedy, l.Lost)
	}
}
