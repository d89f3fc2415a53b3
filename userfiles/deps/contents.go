package deps

import (
	"context"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/netfs"
)

// Contents makes the stamps of a command depend on what files contain. For each path it has the attributes that the file had when it got
// its content, and Observe reports those until package fileversion finds another. So a copy looks like its original to every rule, an
// edit never does, and no rule needs a second form.
//
// Its methods may be called concurrently.
type Contents struct {
	Comparison

	mu      sync.Mutex
	files   map[string]*content
	arrived int64 // when the contents came from another machine, or 0
	started int64 // when tasks began to run, or 0
	changed bool  // in what Export writes

	log        contentsLog
	due, large fileversion.Reader // see queue
	extra      []string           // large files that are due once hasTasks is set
	extraBytes int64
	hasTasks   bool
	reads      singleflight.Group
	relinked   map[string]bool // see deferRelinked
}

// Comparison has the settings of a command. They are set before the first use.
type Comparison struct {
	// Accept has files with another executable bit count as they are now.
	Accept bool
	// ByTime is that of a [fileversion.Policy].
	ByTime bool
	// IsPortable has all files read, because a copy keeps nothing else.
	IsPortable bool
	// Context interrupts the reading before the tasks, which makes files look changed. Both it and Meter may be nil.
	Context context.Context
	Meter   *fileversion.Meter
}

// content is what is known about a path.
type content struct {
	recorded attributes
	digest   uint64 // 0 until the file has been read
	// actual is the key of the file on this machine that is known to have this content, or 0. actualTime is its SizeAndTime.
	actual, actualTime uint64

	// The rest is about this run.
	isSeen, isQueued bool
	isFirst          bool     // the path was not known
	isWritten        bool     // by a task
	wasReadAgain     bool     // while tasks ran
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
func (a attributes) version() uint64 {
	return fileversion.State{Size: a.size, Modified: a.modified, Changed: a.changed, Inode: a.inode}.Key()
}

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

// HasOtherInode reports whether a result of Observe is a file that has replaced the recorded one.
func HasOtherInode(info fs.FileInfo) bool {
	r, ok := info.(*recordedInfo)
	return ok && newAttributes(r.FileInfo).inode != r.attributes.inode
}

// Begin notes that tasks run from now on. What they write gets its real attributes, even if it has the old content.
func (c *Contents) Begin(started int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started, c.Accept, c.Context = started, false, nil
}

// context returns that of a read. c.mu is held.
func (c *Contents) context() context.Context {
	if c.Context == nil {
		return context.Background()
	}
	return c.Context
}

// View says what the caller of Observe knows about a file.
type View struct {
	// Peek leaves a path that is not known so.
	Peek bool
	// IsWritten says that a task has written the file, and has exited.
	IsWritten bool
	// IsSuspect says that a task may have written it unseen, so that a weak key proves nothing.
	IsSuspect bool
	// KnownUntil is when the recorded content was last seen, or 0. Another one is newer, whatever the clock of its file system says.
	KnownUntil int64
	// Digest is that of the file, if the caller has read it.
	Digest uint64

	isSettled bool
	inspect   Inspector
}

// Observe returns the recorded attributes of a regular file or a directory, given its real ones. It reads a file only to compare it with
// the recorded content. A new one is read in the background, or by Digest.
func (c *Contents) Observe(path string, info fs.FileInfo, v View) fs.FileInfo {
	if IsCopy(info) || !info.Mode().IsRegular() && !info.IsDir() {
		return info
	}
	path, now := contentKey(path), newAttributes(info)
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.files[path]
	switch {
	case e == nil && v.Peek:
		return info
	case !info.IsDir():
		e = c.reconcile(path, info, v)
	case e == nil || e.digest != dirDigest:
		e = &content{recorded: now, digest: dirDigest}
		c.replace(path, e)
	}
	e.isSeen = true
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

func contentKey(path string) string {
	if strings.Contains(path, "..") { // it may follow a link
		return path
	}
	return filepath.ToSlash(filepath.Clean(path))
}

// replace gives a path another content. c.mu is held.
func (c *Contents) replace(path string, e *content) {
	old := c.files[path]
	if e.isFirst = old == nil; old != nil {
		if e.previous = old.previous; e.previous == nil {
			e.previous = old
		}
	}
	c.files[path] = e
	c.store(path, e, true)
}

// store notes a change of a content. isExported says that it concerns other machines too. c.mu is held.
func (c *Contents) store(path string, e *content, isExported bool) {
	c.changed = c.changed || isExported
	c.log.add(path, e)
}

// find returns a copy of the content of a path, which is zero if there is none.
func (c *Contents) find(path string) content {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.files[contentKey(path)]; e != nil {
		return *e
	}
	return content{}
}

// HasOtherMode reports whether a file has gained or lost its executable bit since it got its content. c may be nil.
func (c *Contents) HasOtherMode(path string) bool { return c != nil && c.find(path).hasOtherMode }

// HasDigest reports whether a file has been read.
func (c *Contents) HasDigest(path string) bool { return c.find(path).digest != 0 }

// Translate gives the stamp of a traced access the recorded attributes, and adopts its digest. That of a file which has changed since
// stays, and differs.
func (c *Contents) Translate(a Access) Access {
	if !a.Stamp.Kind.IsFile() {
		return a
	}
	info, err := netfs.Lstat(a.Path)
	if err != nil || !info.Mode().IsRegular() {
		return a
	}
	if recorded, isKnown := c.deferRelinked(a, info); isKnown {
		a.Stamp.Version, a.Stamp.Content = recorded.version(), recorded.sizeAndTime()
		return a
	}
	s, known := &a.Stamp, c.find(a.Path)
	isCurrent := newAttributes(info).version() == s.Version
	v := View{Peek: s.Kind == UnreadFile && !c.IsPortable, IsWritten: a.IsWritten(), isSettled: isCurrent && s.Kind != UnreadFile}
	if isCurrent && s.Kind == File && s.Content != s.Version { // otherwise it was unreadable
		v.Digest = s.Content
	}
	recorded := newAttributes(c.Observe(a.Path, info, v))
	if !isCurrent {
		if s.Version == 0 || known.actual != s.Version {
			return a
		}
		recorded = known.recorded
	}
	if s.Version = recorded.version(); s.Kind != File {
		s.Content = recorded.sizeAndTime()
	}
	return a
}

// SizeAndTimeBefore returns the recorded [SizeAndTime] of the UnreadFile that a task has found before it changed it.
func (c *Contents) SizeAndTimeBefore(a Access) uint64 {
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
	c.Observe(path, info, View{})
	before := c.find(path).previous
	if before == nil {
		return true
	}
	digest, err := fileversion.Digest(path, before.recorded.size)
	return err == nil && digest == before.digest
}
