package launch

import (
	"os/exec"
	"syscall"
)

// Terminal is the file from which the user's answers are read.
const Terminal = "CONIN$"

// shielded returns a command that can prompt on the terminal, but outlasts Ctrl-C.
func shielded(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
	return cmd
}
