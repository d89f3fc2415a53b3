package command

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/startheap"
)

const (
	// usualGCPercent is Go's default for GOGC.
	usualGCPercent = 100
	// serverGCPercent is a server's GOGC value. Most of a server's heap is the columns of runs. They contain no pointers,
	// so they are cheap to collect around, and with Go's default the heap would grow to twice their size.
	serverGCPercent = 50
	// smallHeap is how large a heap may grow before any collection, in bytes. With Go's own minimum, a client that lists a
	// bucket spends a seventh of its time collecting, and returns pages to the kernel that it needs again at once.
	smallHeap = 32 << 20
	// goSmallHeap is that minimum at the default GOGC. It grows with GOGC.
	goSmallHeap = 4 << 20
	// busyInterval is the time between two collections below which a process gets smallHeap. Gossip alone would slowly fill it.
	busyInterval = time.Second
)

// paceCollector lets the heap grow by percent, or to smallHeap if that is more and the process is busy. isBusy says whether it is at
// first. GOGC in the environment overrides it.
func paceCollector(percent int, isBusy bool) {
	if os.Getenv("GOGC") != "" {
		return
	}
	isPaced.Store(true)
	if isBusy {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		debug.SetGCPercent(gcPercent(live[0].Value.Uint64(), percent))
	} else {
		debug.SetGCPercent(percent)
	}
	// The next collection frees this object, and so calls this function again.
	runtime.AddCleanup(new(*int), func(previous time.Time) { paceCollector(percent, time.Since(previous) < busyInterval) }, time.Now())
}

// gcPercent returns the GOGC value that lets a heap with these live bytes grow to smallHeap, and at least by percent.
func gcPercent(live uint64, percent int) int {
	const maxPercent = usualGCPercent * smallHeap / goSmallHeap
	return min(max(int(100*smallHeap/max(live, 1))-100, percent), maxPercent)
}

// isPaced says that paceCollector has set the pace.
var isPaced atomic.Bool

// endStartHeap gives a command that is not paced the usual GOGC, from its first collection on.
func endStartHeap() {
	if os.Getenv("GOGC") != "" {
		startheap.End()
		return
	}
	runtime.AddCleanup(new(*int), func(struct{}) {
		if !isPaced.Load() {
			startheap.End()
		}
	}, struct{}{})
}
