package exec_test

import (
	"fmt"
	"syscall"
	"testing"
)

// A small program must not get the peak of the driver that forked it. TestUnprivileged repeats this without cgroups.
func TestPeakIsNotTheDrivers(t *testing.T) {
	s := open(t)
	if got := s.Run(shell(t, "r.0.1", "true")).Exited.GetPeakMemoryBytes(); got > 8<<20 {
		t.Errorf("peak of a small program = %d, want at most 8 MiB", got)
	}
	var own syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &own); err != nil {
		t.Fatal(err)
	}
	size := own.Maxrss<<10 + 32<<20
	start := shell(t, "r.1.1", fmt.Sprintf("dd if=/dev/zero of=/dev/null count=1 bs=%d", size))
	start.MemoryBytes, start.CpuMhz = 2*size, 1000
	if got := s.Run(start).Exited.GetPeakMemoryBytes(); got < size-8<<20 {
		t.Errorf("peak of a large program = %d, want about %d", got, size)
	}
}
