package launch

import (
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// No temporary cluster runs on this system.
func detach(*exec.Cmd) {}

// dieWithParent does nothing: ssh exits at the end of its stdin.
func dieWithParent(*syscall.SysProcAttr) {}

// isStopped reports whether a signal has stopped a process.
func isStopped(pid int) bool {
	const stopped = 4 // SSTOP
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	return err == nil && info.Proc.P_stat == stopped
}
