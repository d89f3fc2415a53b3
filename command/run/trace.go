package run

import (
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/sheaf"
)

// canTrace reports whether the flags allow tracing.
func (r *Runner) canTrace() bool {
	return !r.resumeFlags.noTrace && r.setupFlags.image.driver == "" && !r.remoteFlags.detach
}

// wantsTrace reports whether the tasks of a command are traced, if they can be. Call it before the journal starts. A feed decides itself.
func (r *Runner) wantsTrace() bool {
	if !r.canTrace() || r.workerFlags.feed || r.journal != nil && r.journal.IsUntraceable() {
		return false
	}
	return r.uploadsFiles() || r.resumeFlags.resume || r.resumeFlags.onlyFailed && r.journal.WasTraced()
}

// requestTrace has the tasks of a job traced, if the run wants that.
func (r *Runner) requestTrace(job *sheaf.Job) {
	if !r.traced {
		return
	}
	var request deps.Request
	if r.journal != nil && !r.uploadsFiles() {
		request = r.journal.TraceRequest()
	}
	setMeta(job, deps.RequestMeta, request.Encode())
}

// decodeTrace returns the trace of a partition. If it has none, the result has a Gap.
func decodeTrace(e api.Ended) *deps.Trace {
	if len(e.Trace) == 0 {
		return &deps.Trace{Gap: "an agent of the cluster is too old to trace"}
	}
	t, err := deps.Decode(e.Trace)
	if err != nil {
		return &deps.Trace{Gap: err.Error()}
	}
	return t
}

// traceGaps counts the tasks that should have had a trace.
type traceGaps struct {
	count     int
	partition int // the first of them
	cause     string
}

// noteTrace returns the trace of a partition that has ended, or nil if the run is not traced. It must precede the commit of its files.
func (c *collector) noteTrace(e api.Ended) *deps.Trace {
	if !c.traced {
		return nil
	}
	t := decodeTrace(e)
	if t.Gap != "" && e.State == sheaf.PartitionSucceeded {
		if c.gaps.count++; c.gaps.count == 1 {
			c.gaps.partition, c.gaps.cause = e.Partition, t.Gap
		}
	}
	if c.journal != nil {
		c.journal.NoteTrace(t)
	}
	if u := c.sender(); u != nil {
		u.missed.Add(t, e.State == sheaf.PartitionFailed)
	}
	return t
}

// warnGaps warns about the results that -resume will compare without a trace.
func (c *collector) warnGaps() {
	if c.gaps.count == 0 || c.resumeFlags.mode() == journal.All {
		return
	}
	c.UI.Warnf("%s ran without a trace, such as that of %q: %s\nname the files that tasks read with -with PATH, and add -no-trace",
		output.Count(c.gaps.count, "task"), output.Shorten(c.label(c.gaps.partition), maxMessageBytes), output.Escape(c.gaps.cause))
}
