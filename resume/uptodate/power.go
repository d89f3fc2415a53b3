package uptodate

import (
	"fmt"
	"os"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/powerloss"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxWriteDelay is how long the kernel may take to write a file to the disk. It begins after half a minute.
const maxWriteDelay = 10 * time.Minute

// findUnsynced returns the period whose writes may not have reached the disk, if the machine has started since the last run. Otherwise it
// is empty.
func findUnsynced(h *journal.History) journal.Period {
	boot := powerloss.BootTime()
	if !h.Exists() || boot.IsZero() || h.LastRun().End > netfs.FromLocal(boot) {
		return journal.Period{}
	}
	return journal.Period{Start: h.LastRun().End - int64(maxWriteDelay), End: netfs.FromLocal(boot)}
}

// findLostWrite returns why a success runs again if a power failure may have left a hole in one of its files. t is its trace, or nil.
func (c *comparer) findLostWrite(s *journal.TaskRecord, t *deps.Trace) (reason string) {
	if c.unsynced.End == 0 || s.ModifiedItems() {
		return ""
	}
	paths := c.earlier.committedPaths(s)
	for _, m := range s.Members {
		for _, p := range c.fallback.Products[m.Name] {
			paths = append(paths, p.Path)
		}
	}
	for i := 0; t != nil && i < len(t.Accesses); i++ {
		if a := t.Accesses[i]; a.IsWritten() && c.earlier.writers.Role(a, c.run.paths.Scope) == deps.OutputRole {
			paths = append(paths, a.Path)
		}
	}
	for _, path := range paths {
		info, err := os.Lstat(path)
		isInDoubt := err == nil && info.Mode().IsRegular() && c.unsynced.Has(deps.ChangeTime(info)) && !c.run.paths.IsIgnored(path)
		if isInDoubt && powerloss.HasHole(path, info.Size()) {
			return fmt.Sprintf("a power failure may have damaged %q", path)
		}
	}
	return ""
}
