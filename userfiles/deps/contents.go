package deps

import (
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/netfs"
)

// Contents makes all stamps of a command depend on whole contents, and on no time or inode. For each path it has a digest of the file, and
// the attributes that the file had when it was first seen. While the digest is the same, Observe reports those attributes. So a copy looks
// like its original to every rule, and no rule needs a second form.
//
// Its methods may be called concurrently. A nil value reports the real attributes.
type Contents struct {
	// Accept has files with another executable bit count as they are now.
	Accept bool

	mu      sync.Mutex
	files   map[string]*content
	arrived int64 // when the contents came from another machine, or 0
	started int64 // when tasks began to run, or 0
	changed bool  // in what Export writes

	log    contentsLog
	hasher backgroundHasher
}

// content is what is known about a path.
type content struct {
	recorded attributes
	digest   uint64 // 0 until the file has been read
	// actual is the version of the file on this machine that is known to have this content, or 0. actualTime is its SizeAndTime.
	actual, actualTime uint64

	isSeen, isQueued bool     // in this run
	hasOtherMode     bool     // when it was last seen
	previous         *content // the one that this run has replaced first
}

// attributes are those that stamps cover.
type attributes struct {
	size, modified, changed int64
	inode                   uint64
	mode                    fs.FileMode
}

// dirDigest stands for the content of any directory, of which only the permissions are recorded.
const dirDigest = 1

func newAttributes(info fs.FileInfo) attributes {
	if info.IsDir() {
		return attributes{size: -1, mode: info.Mode()}
	}
	inode, changed := InodeState(info)
	return attributes{size: info.Size(), modified: info.ModTime().UnixNano(), changed: changed, inode: inode, mode: info.Mode()}
}

func (a attributes) sizeAndTime() uint64 { return Mix(uint64(a.size), uint64(a.modified)) }

// version is that of a Stamp.
func (a attributes) version() uint64 { return Mix(a.sizeAndTime(), a.inode, uint64(a.changed)) }

func (a attributes) isExecutable() bool { return a.mode&0o111 != 0 }

// recordedInfo is a file with other attributes than its real ones.
type recordedInfo struct {
	fs.FileInfo
	attributes attributes
}

func (r *recordedInfo) ModTime() time.Time { return time.Unix(0, r.attributes.modified) }

func (r *recordedInfo) Mode() fs.FileMode { return r.attributes.mode }

// InodeState returns the inode number and the change time of a file, which users cannot set.
func InodeState(info fs.FileInfo) (number uint64, changed int64) {
	if r, ok := info.(*recordedInfo); ok {
		return r.attributes.inode, r.attributes.changed
	}
	return inode.Version(info)
}

// IsCopy reports whether a result of Observe has only the content of the recorded file.
func IsCopy(info fs.FileInfo) bool {
	_, ok := info.(*recordedInfo)
	return ok
}

// Begin notes that tasks run from now on. What they write gets its real attributes, even if it has the old content.
func (c *Contents) Begin(started int64) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.started, c.Accept = started, false
	}
}

// Observe returns the recorded attributes of a regular file or a directory, given its real ones. It has a new file read in the background.
func (c *Contents) Observe(path string, info fs.FileInfo) fs.FileInfo {
	return c.observe(path, info, true, nil)
}

// Peek is like Observe, but leaves a path that is not known so.
func (c *Contents) Peek(path string, info fs.FileInfo) fs.FileInfo {
	return c.observe(path, info, false, nil)
}

func contentKey(path string) string {
	if strings.Contains(path, "..") { // it may follow a link
		return path
	}
	return filepath.ToSlash(filepath.Clean(path))
}

func (c *Contents) observe(path string, info fs.FileInfo, adds bool, inspect Inspector) fs.FileInfo {
	if c == nil || IsCopy(info) || !info.Mode().IsRegular() && !info.IsDir() {
		return info
	}
	path, now := contentKey(path), newAttributes(info)
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.files[path]
	if e == nil && !adds {
		return info
	}
	if e == nil || e.actual != now.version() {
		e = c.reconcile(path, info, inspect)
	}
	if e.isSeen = true; e.digest == 0 && !e.isQueued {
		e.isQueued = true
		c.hasher.add(c, path)
	}
	shown := e.recorded
	if e.hasOtherMode = shown.isExecutable() != now.isExecutable(); e.hasOtherMode {
		if shown.mode = now.mode; c.Accept {
			e.recorded.mode, e.hasOtherMode = now.mode, false
			c.store(path, e, true)
		}
	}
	if shown == now {
		return info
	}
	return &recordedInfo{info, shown}
}

// reconcile returns the content of a path whose version is not known. c.mu is held, except while it reads the file.
func (c *Contents) reconcile(path string, info fs.FileInfo, inspect Inspector) *content {
	now := newAttributes(info)
	old, isByTask := c.files[path], c.started != 0 && !info.IsDir() && ChangeTime(info) > c.started
	looksSame := old != nil && old.recorded.sizeAndTime() == now.sizeAndTime()
	isUnwritten := looksSame || old != nil && old.actualTime == now.sizeAndTime() // as after chmod
	var digest uint64
	switch {
	case now.mode.IsDir():
		digest = dirDigest
	case old == nil, old.recorded.size != now.size, isByTask && !isUnwritten:
	case old.recorded == now: // another user of this directory has recorded it
		digest = old.digest
	case old.digest != 0:
		c.mu.Unlock()
		digest = readDigest(path, now, !isByTask, inspect)
		c.mu.Lock()
		if e := c.files[path]; e.actual == now.version() { // another call was faster
			return e
		} else if digest == 0 { // it may be the same once it can be read
			return &content{recorded: now, isQueued: true}
		}
	}
	if old != nil && digest == old.digest && (digest != 0 && !isByTask || old.recorded == now) {
		old.actual, old.actualTime = now.version(), now.sizeAndTime()
		c.store(path, old, false)
		return old
	}
	e := &content{recorded: now, digest: digest, actual: now.version(), actualTime: now.sizeAndTime()}
	if !now.mode.IsDir() {
		e.recorded.changed = now.changed + max(0, c.arrived-ChangeTime(info)) // for the results that have arrived, it has changed only then
	}
	if old != nil {
		if e.previous = old.previous; e.previous == nil {
			e.previous = old
		}
		if looksSame && old.digest != 0 && digest != old.digest { // the stamp of a large file would not show it
			e.recorded.modified++
		} else if isUnwritten && digest == old.digest {
			e.recorded.modified = old.recorded.modified
		}
	}
	c.files[path] = e
	c.store(path, e, true)
	return e
}

// store notes a change of a content. isExported says that it concerns other machines too. c.mu is held.
func (c *Contents) store(path string, e *content, isExported bool) {
	c.changed = c.changed || isExported
	c.log.add(path, e)
}

// HasOtherMode reports whether a file has gained or lost its executable bit since it got its content.
func (c *Contents) HasOtherMode(path string) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.files[contentKey(path)]
	return e != nil && e.hasOtherMode
}

// Translate gives the stamp of a traced access the recorded attributes. That of a file which has changed since stays, and differs.
func (c *Contents) Translate(a Access) Access {
	if c == nil || !a.Stamp.Kind.IsFile() {
		return a
	}
	info, err := netfs.Lstat(a.Path)
	if err != nil {
		return a
	}
	recorded := c.Observe(a.Path, info)
	if !IsCopy(recorded) || newAttributes(info).version() != a.Stamp.Version {
		return a
	}
	version := newAttributes(recorded).version()
	if a.Stamp.Kind == File {
		a.Stamp.Version = version
	} else if now := (Disk{Contents: c}).Stamp(a.Path, Stamp{Kind: a.Stamp.Kind}); now.Version == version {
		a.Stamp.Content, a.Stamp.Version = now.Content, version
	}
	return a
}

// SizeAndTimeBefore returns the recorded [SizeAndTime] of the UnreadFile that a task has found before it changed it.
func (c *Contents) SizeAndTimeBefore(a Access) uint64 {
	if c == nil {
		return a.Before.Content
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for e := c.files[a.Path]; e != nil; e = e.previous {
		if e.actual == a.Before.Version {
			return e.recorded.sizeAndTime()
		}
	}
	return a.Before.Content
}

// HasOnlyGrown reports whether a file begins with the content that it had when this run began.
func (c *Contents) HasOnlyGrown(path string) bool {
	info, err := netfs.Stat(path)
	if err != nil {
		return false
	}
	c.Observe(path, info)
	c.mu.Lock()
	e := c.files[contentKey(path)]
	c.mu.Unlock()
	if e == nil || e.previous == nil {
		return true
	}
	digest, err := HashFile(path, e.previous.recorded.size)
	return err == nil && digest == e.previous.digest
}
