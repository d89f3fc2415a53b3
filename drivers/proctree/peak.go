package proctree

import (
	"sync/atomic"
	"syscall"
)

// ownMaxRSS is the last known ru_maxrss of this process. It only grows, so small children need no system call.
var ownMaxRSS atomic.Int64

// ChildPeak converts a child's ru_maxrss to its peak memory in bytes, or to 0 if that is unknown. A child starts with its parent's
// figure and keeps it across exec, so only a higher one is its own.
func ChildPeak(maxRSS int64) int64 {
	if maxRSS <= ownMaxRSS.Load() {
		return 0
	}
	var own syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &own) != nil {
		return 0
	}
	ownMaxRSS.Store(own.Maxrss)
	if maxRSS <= own.Maxrss {
		return 0
	}
	return maxRSS << 10
}
