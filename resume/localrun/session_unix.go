//go:build unix

package localrun

import (
	"syscall"
)

// NewSession returns the attributes of a process that outlives its terminal.
func NewSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
