package residue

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

// inheritedSettings lists the settings of the calling thread that tasks inherit, and that other processes can change. One that the runtime
// does not let it read is listed with its error, which is always the same.
func inheritedSettings() string {
	var b strings.Builder
	for r := range rlimitCount {
		var limit unix.Rlimit
		err := unix.Prlimit(0, r, nil, &limit)
		fmt.Fprintln(&b, limit, err)
	}
	scheduling, schedulingErr := unix.SchedGetAttr(0, 0)
	var cpus unix.CPUSet
	err := unix.SchedGetaffinity(0, &cpus)
	ioprio, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, ioprioWhoProcess, 0, 0)
	fmt.Fprintln(&b, scheduling, schedulingErr, cpus, err, ioprio)
	for _, name := range []string{"oom_score_adj", "coredump_filter"} {
		data, err := os.ReadFile("/proc/self/" + name)
		fmt.Fprintln(&b, string(data), err)
	}
	return b.String()
}
