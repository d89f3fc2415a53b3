package uplink

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/client/execution"
)

const (
	// NoSpaceDelay is the delay before retrying a write that failed on a full disk.
	NoSpaceDelay = time.Second
	// FullDiskTimeout is how long an unattended client waits for free space while none of its tasks could free any. It covers a few
	// retries after Config.FreeDisk.
	FullDiskTimeout = 3 * NoSpaceDelay
)

// IsNoSpace reports whether err means a full disk. This is not the task's fault, and may be temporary.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Reject makes the node reject work because of err, until Accept.
func (l *Link) Reject(err error) {
	if l.Leaving() {
		return
	}
	severity := slog.LevelError
	if IsNoSpace(err) && l.cfg.StopsOnFullDisk {
		severity = slog.LevelWarn // the node recovers, or its command reports the error
		l.noteNoSpace(err)
	}
	l.loop.Log.Log(l.loop.Context(), severity, "not accepting new work", "error", err)
	l.setRejection(execution.Clip(err.Error(), execution.MaxMessage))
}

// Accept makes the node accept work again.
func (l *Link) Accept() {
	if l.Leaving() {
		return
	}
	l.loop.Log.Info("accepting new work again")
	l.setRejection("")
}

func (l *Link) setRejection(reason string) {
	l.rejection = reason
	l.loop.Core.SetRejecting(reason != "")
	l.Heartbeat()
}

// SetBacklog keeps tasks from starting for a reason, or lets them start again if it is "". The next heartbeat reports it.
func (l *Link) SetBacklog(reason string) {
	l.backlog = reason
	l.loop.Core.SetBacklogged(reason != "")
}

// problem returns why the node takes no work, or "".
func (l *Link) problem() string { return cmp.Or(l.rejection, l.backlog) }

// fullDisk tracks a disk that has no space for what the client writes.
type fullDisk struct {
	err      error     // the last one; nil if the disk has space
	lastSeen time.Time // when err occurred
	since    time.Time // when the disk was first found full, or a task was last running
}

// noteNoSpace records that a write has failed, and starts freeing space.
func (l *Link) noteNoSpace(err error) {
	if l.fullDisk.err == nil {
		l.fullDisk.since = l.loop.Now
	}
	l.fullDisk.err, l.fullDisk.lastSeen = err, l.loop.Now
	l.loop.Go(l.cfg.FreeDisk)
}

// checkFullDisk stops the client if it would wait for free space forever.
func (l *Link) checkFullDisk() {
	disk, now := &l.fullDisk, l.loop.Now
	if disk.err == nil {
		return
	}
	retrying := l.rejection != "" || now.Sub(disk.lastSeen) < 2*NoSpaceDelay
	switch {
	case !retrying:
		disk.err = nil
	case l.loop.Core.Activity().Running:
		disk.since = now
	case l.rejection != "" && now.Sub(disk.since) > FullDiskTimeout:
		l.loop.Fail(fmt.Errorf("the disk is full: %w", disk.err))
	}
}
