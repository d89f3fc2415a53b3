package fileversion

import (
	"fmt"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
)

// SlowAfter is how much reading for weak keys is worth a message.
const SlowAfter = 5 * time.Second

// Meter measures the time for which files with weak keys are being read. Its methods may be called concurrently.
type Meter struct {
	// OnSlow is called once, after SlowAfter, with the beginning of a message. OnProgress then gets the bytes each second, and may be nil.
	OnSlow     func(cause string)
	OnProgress func(bytes int64)

	mu             sync.Mutex
	bytes          int64
	busy, reported time.Duration
	last           time.Time // the end of the last read
}

func (m *Meter) ifWeak(isWeak bool) *Meter {
	if !isWeak {
		return nil
	}
	return m
}

// add notes a read that has just ended, and returns the time. m may be nil.
func (m *Meter) add(f *File, bytes int, began time.Time) time.Time {
	if m == nil {
		return began
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.busy += min(now.Sub(began), now.Sub(m.last)) // reads overlap
	m.bytes, m.last = m.bytes+int64(bytes), now
	if m.busy < max(SlowAfter, m.reported+time.Second) {
		return now
	}
	if m.reported == 0 {
		m.OnSlow(fmt.Sprintf("the file system at %q cannot show that a file is unchanged, so every run reads its files",
			netfs.MountPoint(f.Path)))
	}
	if m.reported = m.busy; m.OnProgress != nil {
		m.OnProgress(m.bytes)
	}
	return now
}
