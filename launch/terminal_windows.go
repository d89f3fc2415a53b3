package launch

import (
	"os"
	"os/exec"
	"syscall"
)

// Terminal is the file from which the user's answers are read.
const Terminal = "CONIN$"

// shield makes a command outlast Ctrl-C. It can still prompt on the console.
func shield(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

func terminateGroup(p *os.Process) { _ = p.Kill() } // it may have exited

func forwardInterrupt(*os.ProcessState) bool { return false }

// terminalLoan does nothing: all processes share the console.
type terminalLoan struct {
	group  int
	isLent bool
}

func (*terminalLoan) lend() {}

func (*terminalLoan) end() {}
