//go:build unix

package launch

import (
	"os"
	"os/exec"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Terminal is the file from which the user's answers are read.
const Terminal = "/dev/tty"

// shield puts a command into a process group of its own, so that it outlasts Ctrl-C. The system stops it when it uses the terminal.
func shield(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	dieWithParent(cmd.SysProcAttr)
}

// terminateGroup asks a shielded process and its children to exit, even if they are stopped.
func terminateGroup(p *os.Process) {
	_ = unix.Kill(-p.Pid, unix.SIGTERM) // they may have exited
	_ = unix.Kill(-p.Pid, unix.SIGCONT)
}

// forwardInterrupt sends SIGINT to the process group of this command if that signal has ended a process, and reports whether it has.
func forwardInterrupt(state *os.ProcessState) bool {
	status, _ := state.Sys().(syscall.WaitStatus)
	return status.Signaled() && status.Signal() == syscall.SIGINT && unix.Kill(0, unix.SIGINT) == nil
}

// terminalLock is held during a loan.
var terminalLock sync.Mutex

// terminalLoan makes another process group the foreground of the terminal for a while.
type terminalLoan struct {
	group  int
	isLent bool
}

// lend gives a stopped group the terminal and continues it, unless another has that. If this process is in the background itself, the
// system stops it until `fg`.
func (l *terminalLoan) lend() {
	tty, err := os.Open(Terminal)
	if err != nil {
		return
	}
	defer tty.Close()
	if foreground, _ := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP); l.isLent && int(int32(foreground)) == l.group { // Ctrl-Z
		l.end()
		_ = unix.Kill(0, unix.SIGTSTP) // the next call follows `fg`
		return
	}
	if l.isLent = l.isLent || terminalLock.TryLock(); !l.isLent {
		return
	}
	signal := unix.SIGCONT
	if unix.IoctlSetPointerInt(int(tty.Fd()), unix.TIOCSPGRP, l.group) != nil {
		signal = unix.SIGKILL // nobody can answer, as after the user has logged out
	}
	_ = unix.Kill(-l.group, signal) // it may have exited
}

// end takes the terminal back. A child does that, because this process would have to ignore SIGTTOU, which cannot be undone.
func (l *terminalLoan) end() {
	if !l.isLent {
		return
	}
	l.isLent = false
	defer terminalLock.Unlock()
	tty, err := os.Open(Terminal)
	if err != nil {
		return
	}
	defer tty.Close()
	cmd := exec.Command("/bin/sh", "-c", ":")
	cmd.SysProcAttr = &syscall.SysProcAttr{Foreground: true, Pgid: unix.Getpgrp(), Ctty: int(tty.Fd())}
	_ = cmd.Run() // the terminal may be gone
}
