package localexec

import (
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Values of the timer slack, in nanoseconds.
const (
	usual = 50_000 // the kernel's default
	// coarse is a millisecond, the precision of Go's own timers while it waits for the network. The odd nanosecond tells it
	// from a slack that an operator has set.
	coarse = 1_000_001
)

// Tune raises the timer slack of all threads and doubles GOMAXPROCS, unless an operator has set another slack. New threads
// and processes inherit the slack; see [ResetThread]. Goroutines then wait longer for the processor of one that blocks in
// a system call, so call undo before much concurrent work on a disk. It may be called more than once. Both stop all
// goroutines until every thread has responded, which one that hangs in a file system does not.
func Tune() (undo func()) {
	if current := slack(); current != usual && current != coarse || !setAll(coarse) {
		return func() {}
	}
	processors := runtime.GOMAXPROCS(2 * runtime.GOMAXPROCS(0))
	return sync.OnceFunc(func() {
		runtime.GOMAXPROCS(processors)
		setAll(usual)
	})
}

// ResetThread gives the calling thread the usual timer slack again. Call it on a locked thread before starting a user's
// program. It reports whether the thread was tuned.
func ResetThread() bool {
	return slack() == coarse && unix.Prctl(unix.PR_SET_TIMERSLACK, usual, 0, 0, 0) == nil
}

// TuneThread reverts a [ResetThread] that has reported true, before other goroutines use the thread.
func TuneThread() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, coarse, 0, 0, 0) } // it worked for ResetThread

func slack() int {
	n, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0) // 0 if a sandbox forbids it
	return n
}

func setAll(slack uintptr) bool {
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, slack, 0) // fails with cgo
	return errno == 0
}
