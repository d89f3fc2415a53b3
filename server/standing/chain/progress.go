package chain

import (
	"fmt"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// progress describes the jobs that a job waits for.
type progress struct {
	working bool   // one has a run, or is about to start one
	pending bool   // one is working, or has results that it cannot read now
	problem string // names one that has failed, is paused or cannot start
}

// progress describes some branches of a lineage.
func (p *planner) progress(l *lineage, jobs []string) (sum progress) {
	for _, name := range jobs {
		x := p.job(name)
		if x == nil {
			continue
		}
		isLive := p.HasLiveRun(x)
		if len(l.joined(name)) == 0 { // a top fork, which owes its branches nothing
			sum.working = sum.working || isLive
			continue
		}
		hasUnread, halt := p.HasUnread(x), p.halt(x)
		sum.pending = sum.pending || isLive || hasUnread
		sum.working = sum.working || isLive || hasUnread && halt == ""
		if sum.problem == "" && hasUnread {
			sum.problem = halt
		}
		if sum.problem == "" {
			sum.problem = p.failure(name)
		}
	}
	return sum
}

// halt returns why a job starts no runs, or "".
func (p *planner) halt(x *state.Standing) string {
	switch {
	case x.Paused:
		return fmt.Sprintf("job %q is paused", x.Name)
	case x.Unreadable || p.env.IsStalled(x.Name):
		return fmt.Sprintf("job %q cannot start", x.Name)
	}
	return ""
}

// failure describes the newest finished run of a job if it has not succeeded, or returns "".
func (g graph) failure(name string) string {
	for r := range g.NewestRuns(g.namespace, name) {
		switch r.Status {
		case sheaf.RunSucceeded:
			return ""
		case sheaf.RunFailed:
			return fmt.Sprintf("job %q has failed%s", name, forValues(r))
		case sheaf.RunCancelled:
			return fmt.Sprintf("job %q was cancelled%s", name, forValues(r))
		}
	}
	return ""
}
