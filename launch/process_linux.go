package launch

import (
	"os/exec"
	"syscall"

	"github.com/sheaf-run/agent/internal/procstat"
)

// detach keeps the signals of the terminal and of this process group from a command.
func detach(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }

// dieWithParent has a command killed when the thread that starts it ends.
func dieWithParent(attributes *syscall.SysProcAttr) { attributes.Pdeathsig = syscall.SIGKILL }

// isStopped reports whether a signal has stopped a process.
func isStopped(pid int) bool { return procstat.Read(pid).State == "T" }
