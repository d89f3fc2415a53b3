package collect

import (
	"path/filepath"

	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// newMissed returns nil if nothing has stayed behind. Copies find their own missed files.
func newMissed(w *workload.Work) *deps.Missed {
	req := w.Request
	behind := req.Withheld.Paths.Behind()
	if behind.Variables = w.UnsentVariables(); len(behind.Variables)+len(req.Withheld.Paths) == 0 {
		return nil
	}
	return deps.NewMissed(behind, runpath.NewScope(req.Resume.Ignore), scriptscan.NewCommand(req.Command...))
}

// findMissed returns a [deps.MissedError] if a task has asked for something that has stayed behind. trace may be nil.
func (c *Collector) findMissed(partition int, trace *deps.Trace) error {
	w := c.in.Work
	if c.missed == nil || trace == nil {
		return nil
	}
	var items []string
	if w.Plan != nil {
		for _, item := range w.Plan.Items(partition) {
			for _, file := range w.List.Files(int(item)) {
				items = append(items, filepath.ToSlash(filepath.Clean(file)))
			}
		}
	}
	return c.missed.Add(trace, false, items...)
}
