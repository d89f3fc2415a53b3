package localrun

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// NewSession returns the attributes of a process that outlives its terminal.
func NewSession() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP | windows.DETACHED_PROCESS}
}
