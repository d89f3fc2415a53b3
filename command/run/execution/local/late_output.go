package local

import (
	"sync"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/localexec"
)

// lateOutput collects what local workers print after their last replies. It belongs to no partition.
type lateOutput struct {
	mu sync.Mutex
	localexec.LateOutput
}

func (l *lateOutput) add(more localexec.LateOutput) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Stdout, l.Stderr = append(l.Stdout, more.Stdout...), append(l.Stderr, more.Stderr...)
	l.Lost, l.Killed = l.Lost+more.Lost, l.Killed || more.Killed
}

// print prints the late output, once the workers have ended. The stdout of a feed has only events.
func (l *lateOutput) print(ui *output.UI, isFeed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isFeed {
		l.Stdout, l.Stderr = nil, append(l.Stdout, l.Stderr...)
	}
	if len(l.Stderr) > 0 {
		_, _ = ui.Stderr.Write(l.Stderr) // nowhere to report that
	}
	const remedy = "flush before each reply; to filter the output, pipe that of agent run"
	if len(l.Stdout) > 0 {
		if _, err := ui.Stdout.Write(l.Stdout); err != nil {
			l.Lost += len(l.Stdout)
		}
		ui.Warnf("a worker printed after its last reply: that output comes last, and -resume does not repeat it\n" + remedy)
	}
	if l.Killed {
		ui.Warnf("a worker was killed because it did not exit within seconds of its last item: what it was writing is incomplete\n" +
			"write results before each reply, and exit at the end of $SHEAF_WORKER_IN")
	}
	if l.Lost > 0 {
		ui.Warnf("%d bytes that workers printed after their last replies are lost\n"+remedy, l.Lost)
	}
}
