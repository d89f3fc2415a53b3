package deps

import (
	"context"
	"io/fs"

	"github.com/sheaf-run/agent/internal/netfs"
)

// Tasks may each link a large input, which moves only its change time. Reading it for each would take too long, and taking each link for
// an edit would repeat them forever. So it is read at most once beside them, and once after the last.

// deferRelinked notes a large input whose key has changed during this run, while its size and time have not. If its digest is known, it
// returns the recorded attributes: a later reading that finds another content replaces them, and so repeats the task.
func (c *Contents) deferRelinked(a Access, info fs.FileInfo) (recorded attributes, isKnown bool) {
	now := newAttributes(info)
	if a.Stamp.Kind != KeyedFile || a.IsWritten() || a.Stamp.Content != now.sizeAndTime() || c.ByTime {
		return recorded, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.files[contentKey(a.Path)]
	if ChangeTime(info) <= c.started || e != nil && e.actual == a.Stamp.Version && e.actual == now.version() {
		return recorded, false
	}
	c.relinked[contentKey(a.Path)] = true
	if e == nil || e.digest == 0 || e.actualTime != now.sizeAndTime() {
		return recorded, false
	}
	e.isSeen = true
	return e.recorded, true
}

// readRelinked compares those files with their digests, or has these recorded for the next run.
func (c *Contents) readRelinked(ctx context.Context) {
	c.mu.Lock()
	paths := c.relinked
	c.relinked = map[string]bool{}
	for path := range paths {
		if e := c.files[path]; e != nil {
			e.wasReadAgain = false
		}
	}
	c.mu.Unlock()
	for path := range paths {
		if info, err := netfs.Stat(path); err == nil && ctx.Err() == nil {
			c.Observe(path, info, View{})
			c.due.Add(path)
		}
	}
}
