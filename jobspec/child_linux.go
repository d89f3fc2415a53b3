package jobspec

import (
	"fmt"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"
)

// childTimeout is the maximum running time of a child, in case it blocks. The kernel limits its CPU time, which does not advance
// while the child waits on a busy machine.
const childTimeout = time.Minute

// limitProcess sets the limits that the kernel enforces. RLIMIT_DATA counts writable memory. RLIMIT_AS would also
// count the address space that Go reserves but never uses.
//
// The kernel checks RLIMIT_CPU against sampled clock ticks, which on a busy machine run ahead of the time that the parent reads
// from rusage. So the child reports the soft limit itself, and the hard limit is only a backstop.
func limitProcess() error {
	exceeded := make(chan os.Signal, 1)
	signal.Notify(exceeded, unix.SIGXCPU)
	go func() {
		<-exceeded
		os.Exit(exitCPULimit)
	}()
	seconds := uint64(childCPULimit.Seconds()) + 1
	for _, l := range []struct {
		name       string
		resource   int
		soft, hard uint64
	}{
		{"data", unix.RLIMIT_DATA, childDataLimit, childDataLimit},
		{"cpu", unix.RLIMIT_CPU, seconds, 2 * seconds},
		{"core", unix.RLIMIT_CORE, 0, 0},
		{"file size", unix.RLIMIT_FSIZE, 0, 0},
	} {
		if err := unix.Setrlimit(l.resource, &unix.Rlimit{Cur: l.soft, Max: l.hard}); err != nil {
			return fmt.Errorf("set the %s limit: %w", l.name, err)
		}
	}
	return nil
}
