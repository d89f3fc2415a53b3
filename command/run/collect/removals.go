package collect

import (
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/removals"
)

// noteRemovals passes on what a partition has removed, before its files are moved. trace may be nil. The caller holds mu.
func (c *Collector) noteRemovals(e api.Ended, trace *deps.Trace) {
	w, state := c.in.Work, c.in.State
	isComplete := trace != nil && trace.Gap == "" && e.Attempt <= 1
	c.anyUntraced = c.anyUntraced || !isComplete
	if w.Request.OnCopies() { // deletions do not come back
		return
	}
	if trace != nil && state.CanResume() && w.Command.UsesOut() {
		c.in.Out.Dir.NoteTrace(e.Partition, outdir.Consumption{Originals: state.Recorder.Consumed(trace), IsComplete: isComplete,
			HasEdits: state.Recorder.HasEdited(trace)})
	}
	log := w.Request.Removals
	if log == nil {
		return
	}
	for i := 0; trace != nil && i < len(trace.Accesses); i++ {
		if a := trace.Accesses[i]; a.IsWritten() && a.Use&deps.Removed != 0 && a.Stamp.Kind == deps.Absent {
			log.Add(removals.Removed, a.Path)
		}
	}
	if isComplete || w.List.Kind != items.Files || e.State != sheaf.PartitionSucceeded {
		return
	}
	for member := range w.Plan.Members(e.Partition) {
		if item := w.List.Values(member)[0]; runpath.IsGone(item) {
			log.Add(removals.Removed, item)
		}
	}
}
