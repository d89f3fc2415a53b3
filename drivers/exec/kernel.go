package exec

import (
	"fmt"
	"math"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/cgroup"
)

// HPC sites run Linux 4.18 with backports, so a version number says nothing. The driver probes for each newer system call.

// hasPidfd reports whether the kernel has pidfds that can be polled (Linux 5.3).
var hasPidfd = sync.OnceValue(func() bool {
	fd, err := unix.PidfdOpen(os.Getpid(), 0)
	if err == nil {
		closeFD(fd)
	}
	return err == nil
})

// openExitFD returns a descriptor that is readable once a child of this process has exited. The child is not reaped. Without pidfds
// that takes a thread.
func openExitFD(pid int) (int, error) {
	if hasPidfd() {
		return unix.PidfdOpen(pid, 0)
	}
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return -1, fmt.Errorf("create pipe: %w", err)
	}
	go func() {
		defer closeFD(ends[1])
		for {
			if unix.Waitid(unix.P_PID, pid, &unix.Siginfo{}, unix.WEXITED|unix.WNOWAIT, nil) != unix.EINTR {
				return
			}
		}
	}()
	return ends[0], nil
}

// canCloneIntoCgroup reports whether a child can start in a group of cgroup v2 (Linux 5.7). The probe names no open descriptor, so it
// creates no process.
func canCloneIntoCgroup() bool {
	args := [11]uint64{0: unix.CLONE_INTO_CGROUP, 10: math.MaxInt32} // struct clone_args: flags, cgroup
	_, _, errno := unix.RawSyscall(unix.SYS_CLONE3, uintptr(unsafe.Pointer(&args)), unsafe.Sizeof(args), 0)
	return errno == unix.EBADF
}

// findCgroups returns the tree in which programs can start. One that is moved there later may have forked already.
func findCgroups() (*cgroup.Tree, error) {
	tree, err := cgroup.Find()
	if err == nil && tree.Version() == 2 && !canCloneIntoCgroup() {
		return nil, fmt.Errorf("%w: cgroup v2 needs Linux 5.7", cgroup.ErrNone)
	}
	return tree, err
}

// CheckLimits returns the reason why programs run without limits on this machine, or nil.
func CheckLimits() error {
	_, err := findCgroups()
	return err
}
