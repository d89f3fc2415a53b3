//go:build unix

package detach

import (
	"syscall"
)

// NewSession returns the attributes of a process that outlives its terminal.
func NewSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
