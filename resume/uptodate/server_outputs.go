package uptodate

import (
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// addServerOutputs adds to the trace of a task in place what a server, such as sccache or Docker, has written for it. Those are the regular
// files that the command derives from the item, that have changed during the task, and that no traced process has opened.
func (s *traceStore) addServerOutputs(t *deps.Trace, item int, result *Result) {
	paths := s.run.paths
	// The clock of files lags by up to a tick, and a node reports whole milliseconds.
	start := max(s.run.started, netfs.FromLocal(result.Started.Add(-netfs.FineTick)))
	end := netfs.FromLocal(result.Started.Add(result.Duration + netfs.FineTick))
	for _, glob := range s.run.plan.namedGlobs(item) {
		path := shellscript.Unescape(glob)
		name := paths.Resolve(path)
		i, isKnown := deps.SearchAccesses(t.Accesses, name)
		if isKnown && isOpened(t.Accesses[i]) || s.opened[xxh3.HashString(name)] {
			continue
		}
		info, err := netfs.Lstat(path)
		if err != nil || !info.Mode().IsRegular() || !s.isVisible(name) {
			continue
		}
		changed := deps.ChangeTime(info)
		if paths.IsItem(paths.Clean(path)) { // chmod does not consume it
			changed = netfs.ModTime(info)
		}
		if changed <= start || changed > end {
			continue
		}
		if !isKnown {
			t.Accesses = slices.Insert(t.Accesses, i, deps.Access{})
		}
		t.Accesses[i] = deps.Written(name, outputStamp(name))
	}
}

// isOpened reports whether a task has read or written a file itself.
func isOpened(a deps.Access) bool { return a.IsWritten() || a.Use != 0 && a.Stamp.Kind != deps.Absent }
