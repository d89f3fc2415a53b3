package run

import (
	"sync"

	"github.com/sheaf-run/agent/command/run/journal"
)

// lateOutput collects what local workers print after their last replies. It belongs to no partition.
type lateOutput struct {
	mu             sync.Mutex
	stdout, stderr []byte
	lost           int // bytes
}

func (l *lateOutput) add(stdout, stderr []byte, lost int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stdout, l.stderr, l.lost = append(l.stdout, stdout...), append(l.stderr, stderr...), l.lost+lost
}

// noteLateOutput says what remote workers lose. Their run ends before they do, so nobody learns whether they have lost anything.
func (t *clusterTarget) noteLateOutput() {
	if !t.workerFlags.enabled || t.workerFlags.feed { // a program makes many requests
		return
	}
	lost, gone := "prints or writes", "; files written for one request are gone in the next"
	if !t.uploadsFiles() {
		lost, gone = "prints or writes to {out}", ""
	}
	t.noteLack("what a worker " + lost + " after its last reply is lost: flush stdout and close files before each reply" + gone)
}

// printLate prints the late output, once the workers have ended.
func (r *Runner) printLate(l *lateOutput) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.workerFlags.feed { // stdout has only events
		l.stdout, l.stderr = nil, append(l.stdout, l.stderr...)
	}
	if len(l.stderr) > 0 {
		_, _ = r.UI.Stderr.Write(l.stderr) // nowhere to report that
	}
	const remedy = "flush before each reply, also in filters such as sed (-u)"
	if len(l.stdout) > 0 {
		if _, err := r.UI.Stdout.Write(l.stdout); err != nil {
			l.lost += len(l.stdout)
		}
		r.UI.Warnf("a worker printed after its last reply: that output comes last, and -resume does not repeat it\n" + remedy)
	}
	if len(l.stdout)+l.lost > 0 {
		r.journal.Repeat(journal.NotReturned, "a worker printed after its last reply, and that output is missing now; "+
			"flush before each reply, and run without -resume")
	}
	if l.lost > 0 {
		r.UI.Warnf("%d bytes that workers printed after their last replies are lost\n"+remedy, l.lost)
	}
}
