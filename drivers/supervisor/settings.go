package supervisor

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// rlimitCount is the number of a process's resource limits.
const rlimitCount = 16

// ioprioWhoProcess is IOPRIO_WHO_PROCESS of ioprio_get(2).
const ioprioWhoProcess = 1

// inheritedSettings lists the settings of the calling thread that programs inherit and that other processes can
// change: a program that runs as root may become the supervisor's user.
func inheritedSettings() (string, error) {
	var b strings.Builder
	for r := range rlimitCount {
		var limit unix.Rlimit
		if err := unix.Prlimit(0, r, nil, &limit); err != nil {
			return "", fmt.Errorf("read limit %d: %w", r, err)
		}
		fmt.Fprintln(&b, limit)
	}
	scheduling, err := unix.SchedGetAttr(0, 0)
	if err != nil {
		return "", fmt.Errorf("read the scheduling: %w", err)
	}
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		return "", fmt.Errorf("read the CPU affinity: %w", err)
	}
	ioprio, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, ioprioWhoProcess, 0, 0) // constant without kernel support
	fmt.Fprintln(&b, *scheduling, cpus, ioprio)
	for _, name := range []string{"oom_score_adj", "coredump_filter"} {
		data, err := os.ReadFile("/proc/self/" + name)
		if err != nil {
			return "", err
		}
		b.Write(data)
	}
	return b.String(), nil
}
