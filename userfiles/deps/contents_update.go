package deps

import (
	"io/fs"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/netfs"
)

// recordedID stands for the recorded attributes in a [fileversion.Record]. They name the content.
const recordedID = 1

// reconcile returns the present content of a regular file. c.mu is held, except while it accesses the file.
func (c *Contents) reconcile(path string, info fs.FileInfo, v View) *content {
	now, old := newAttributes(info), c.files[path]
	isByTask := v.IsWritten || c.started != 0 && ChangeTime(info) > c.started
	f := fileversion.File{Path: path, Info: info, IsSettled: v.IsWritten || v.isSettled, Digest: v.Digest, Inspect: v.inspect}
	policy := fileversion.Policy{Limit: MaxHashedBytes, IsLazy: true, ByTime: c.ByTime, Meter: c.Meter}
	var last fileversion.Record
	if old != nil {
		last, policy.TrustWeak = old.record(now, v, isByTask), old.isSeen && !v.IsSuspect
	}
	if last.Digest != 0 && old.wasReadAgain && now.size > MaxHashedBytes && !v.IsSuspect && last.Key != now.version() {
		c.relinked[path] = true
		return old
	}
	ctx := c.context()
	c.mu.Unlock()
	next, err := fileversion.Update(ctx, f, last, policy)
	c.mu.Lock()

	e := c.files[path]
	switch {
	case err != nil && (old == nil || old.actual != now.version()): // it may be the same once it can be read
		return &content{recorded: now}
	case err != nil:
		return old
	case next.IsLost():
		return &content{recorded: now.changedAt(info, netfs.Now())}
	case e != old && e.actual == next.Key && e.actualTime == now.sizeAndTime(): // another call was faster
	case e == old && next.ID == recordedID:
		if next.Key != e.actual || e.actualTime != now.sizeAndTime() {
			e.actual, e.actualTime, e.wasReadAgain = next.Key, now.sizeAndTime(), isByTask
			c.store(path, e, false)
		}
		if e.digest == 0 && v.Digest != 0 && next.Key == now.version() {
			e.digest = v.Digest
			c.store(path, e, true)
		}
	case next.ID == recordedID: // what it was compared with has been replaced
		return c.reconcile(path, info, v)
	default:
		e = &content{recorded: c.distinguish(info, next.Digest, e, isByTask), digest: next.Digest, actual: next.Key,
			actualTime: now.sizeAndTime(), isWritten: v.IsWritten}
		if old != nil {
			e.recorded = e.recorded.changedAt(info, v.KnownUntil+1)
		}
		c.replace(path, e)
	}
	c.queue(path, info, e)
	return e
}

// record returns what a file is compared with. What a task has written is not compared, so that it is known to be from this run.
func (e *content) record(now attributes, v View, isByTask bool) fileversion.Record {
	r := fileversion.Record{Size: e.recorded.size, Key: e.actual, Digest: e.digest, ID: recordedID}
	hasSameTime := e.actualTime == now.sizeAndTime()
	if e.actualTime == 0 { // it has arrived, maybe from another user of this directory
		r.Key, hasSameTime = e.recorded.version(), e.recorded.sizeAndTime() == now.sizeAndTime()
	}
	if r.Time = now.modified; !hasSameTime {
		r.Time++ // only a hash of it is stored
	}
	switch {
	case v.IsWritten && !e.isWritten, v.Digest != 0 && e.digest != 0 && v.Digest != e.digest:
		return fileversion.Record{}
	case !isByTask || e.actual == now.version():
	case v.IsWritten, !hasSameTime, e.recorded.isExecutable() != now.isExecutable():
		return fileversion.Record{}
	}
	return r
}

// distinguish returns the attributes of a new content. They differ from all that its path has had, and so do their size and time.
func (c *Contents) distinguish(info fs.FileInfo, digest uint64, old *content, isByTask bool) attributes {
	a := newAttributes(info).changedAt(info, c.arrived) // for the results that have arrived, it has changed only then
	if old == nil {
		return a
	}
	if a.changed <= old.recorded.changed { // the file system does not show when it happened
		when := netfs.Now()
		if c.started != 0 && !isByTask {
			when = c.started
		}
		a = a.changedAt(info, when)
		a.changed = max(a.changed, old.recorded.changed+1)
	}
	if a.sizeAndTime() == old.recorded.sizeAndTime() || a.sizeAndTime() == old.actualTime {
		isCompared := digest != 0 && old.digest != 0
		if a.modified = old.recorded.modified; isCompared && digest != old.digest || !isCompared && !isByTask {
			a.modified++
		}
	}
	return a
}

// changedAt returns the attributes of a file with a change time of at least t, which is by the reference clock.
func (a attributes) changedAt(info fs.FileInfo, t int64) attributes {
	a.changed += max(0, t-netfs.FromFile(info, a.changed))
	return a
}
