package wire

import "github.com/sheaf-run/agent/sheaf"

// NotTraced is the difference of outputs whose tasks have no trace only because of the release that ran them.
const NotTraced = "release 0.10.0 has not traced which files its tasks use"

// DistrustGaps turns missing traces into a difference, if the reply is from an agent that does not trace under Landlock.
func (r *CheckTracesReply) DistrustGaps(task *sheaf.Task) {
	hasGaps := len(r.GetUntraced()) > 0 || r.GetUntracedMs() > 0
	if r.GetDifference() == "" && hasGaps && !r.GetTracesUnderLandlock() && task.Driver == "exec" && task.IsTraced() {
		r.Difference = NotTraced
	}
}
