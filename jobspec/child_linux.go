package jobspec

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// childTimeout is the maximum running time of a child, in case it blocks. The kernel limits its CPU time, which does not advance
// while the child waits on a busy machine.
const childTimeout = time.Minute

// limitProcess sets the limits that the kernel enforces. RLIMIT_DATA counts writable memory. RLIMIT_AS would also
// count the address space that Go reserves but never uses.
func limitProcess() error {
	for _, l := range []struct {
		name     string
		resource int
		max      uint64
	}{
		{"data", unix.RLIMIT_DATA, childDataLimit},
		{"cpu", unix.RLIMIT_CPU, uint64(childCPULimit.Seconds()) + 1},
		{"core", unix.RLIMIT_CORE, 0},
		{"file size", unix.RLIMIT_FSIZE, 0},
	} {
		if err := unix.Setrlimit(l.resource, &unix.Rlimit{Cur: l.max, Max: l.max}); err != nil {
			return fmt.Errorf("set the %s limit: %w", l.name, err)
		}
	}
	return nil
}
