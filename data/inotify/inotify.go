// Package inotify reads the events of Linux's inotify without blocking. Callers use it to find out what has changed since they last asked.
package inotify

import (
	"bytes"
	"encoding/binary"
	"errors"

	"golang.org/x/sys/unix"
)

// Changes selects all events that mean that a file or the entries of a directory have changed.
const Changes = unix.IN_MODIFY | unix.IN_ATTRIB | unix.IN_CLOSE_WRITE | unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE |
	unix.IN_DELETE_SELF | unix.IN_MOVE_SELF

// MaxScannedEntries is the size up to which comparing all entries of a tree costs too little to spend one of a user's 128 instances.
const MaxScannedEntries = 32

// Instance is a set of watches.
type Instance struct {
	fd  int
	buf []byte
}

// Event is something that has happened to a watched file, or to an entry of a watched directory.
type Event struct {
	Watch int32
	Mask  uint32
	Name  string // of the entry, or ""
}

// New returns an instance for a tree with that many entries. It returns nil if the caller should compare all entries instead, because they
// are few or inotify is unavailable.
func New(entries int) *Instance {
	if entries <= MaxScannedEntries {
		return nil
	}
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil
	}
	return &Instance{fd: fd, buf: make([]byte, 16<<10)}
}

// Add watches a path for the events in mask.
func (in *Instance) Add(path string, mask uint32) (watch int32, err error) {
	wd, err := unix.InotifyAddWatch(in.fd, path, mask)
	return int32(wd), err
}

// Remove ends a watch.
func (in *Instance) Remove(watch int32) {
	_, _ = unix.InotifyRmWatch(in.fd, uint32(watch)) // fails if its file is deleted
}

// Read passes the events that have arrived to handle. It reports false if some were lost.
func (in *Instance) Read(handle func(Event)) (complete bool) {
	complete = true
	for {
		n, err := unix.Read(in.fd, in.buf)
		if err != nil {
			return complete && errors.Is(err, unix.EAGAIN)
		}
		for rest := in.buf[:n]; len(rest) > 0; {
			e := Event{Watch: int32(binary.NativeEndian.Uint32(rest)), Mask: binary.NativeEndian.Uint32(rest[4:])}
			end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(rest[12:]))
			e.Name = string(bytes.TrimRight(rest[unix.SizeofInotifyEvent:end], "\x00"))
			rest = rest[end:]
			if e.Mask&unix.IN_Q_OVERFLOW != 0 {
				complete = false
			} else {
				handle(e)
			}
		}
	}
}

// Close ends all watches. in may be nil.
func (in *Instance) Close() {
	if in != nil {
		_ = unix.Close(in.fd)
	}
}
