package worker

import (
	"fmt"
	"time"
)

// fullDiskTimeout is how long a client that nobody operates waits for free space while none of its tasks could free any. It covers
// a few retries after Config.FreeDisk.
const fullDiskTimeout = 3 * noSpaceDelay

// fullDisk tracks a disk that has no space for what the worker writes.
type fullDisk struct {
	err      error     // the last one; nil if the disk has space
	lastSeen time.Time // when err occurred
	since    time.Time // when the disk was first found full, or a task was last running
}

// noteNoSpace records that a write has failed, and has space freed.
func (w *Worker) noteNoSpace(err error) {
	if w.fullDisk.err == nil {
		w.fullDisk.since = w.now
	}
	w.fullDisk.err, w.fullDisk.lastSeen = err, w.now
	w.jobs.Go(w.cfg.FreeDisk)
}

// checkFullDisk stops the worker if it would wait for free space forever.
func (w *Worker) checkFullDisk() {
	d := &w.fullDisk
	if d.err == nil {
		return
	}
	retrying := w.upstream.rejection != "" || w.now.Sub(d.lastSeen) < 2*noSpaceDelay
	switch {
	case !retrying:
		d.err = nil
	case w.core.Activity().Running:
		d.since = w.now
	case w.upstream.rejection != "" && w.now.Sub(d.since) > fullDiskTimeout:
		w.fail(fmt.Errorf("the disk is full: %w", d.err))
	}
}
