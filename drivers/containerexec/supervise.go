package containerexec

import (
	"cmp"
	"errors"
	"os"
	"os/signal"
	"path/filepath"
	goruntime "runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/background"
	"github.com/sheaf-run/agent/drivers/proctree"
)

// backgroundPoll is how often init checks whether the background processes of a program have ended.
const backgroundPoll = 10 * time.Millisecond

// stopSignals receives the signals that would end init. The driver signals the program itself.
var stopSignals = sync.OnceValue(func() chan os.Signal {
	stopped := make(chan os.Signal, 1)
	signal.Notify(stopped, unix.SIGTERM, unix.SIGINT, unix.SIGQUIT, unix.SIGHUP, unix.SIGABRT, unix.SIGALRM, unix.SIGUSR1, unix.SIGUSR2)
	return stopped
})

// chownIgnored installs its filter for the first task.
var chownIgnored = sync.OnceValue(ignoreChown)

// supervise runs the program as a child of PID 1, and returns its exit code. When init exits, the kernel kills all other processes of the
// container. driver is nil without an engine.
func supervise(program string, t task, fds descriptors, driver *driverConn) (int, error) {
	goruntime.LockOSThread() // the settings below belong to a thread
	sys, err := restrictThread(t)
	if err != nil {
		return 0, err
	}
	stopped := stopSignals()
	select {
	case <-stopped: // it was meant for an earlier task
	default:
	}
	unix.CloseOnExec(fds.stdin)
	unix.CloseOnExec(fds.stdout)
	files := []uintptr{uintptr(fds.stdin), uintptr(fds.stdout), 2}
	pid, err := syscall.ForkExec(program, t.Argv, &syscall.ProcAttr{Env: t.Env, Files: files, Sys: sys})
	if err != nil {
		return 0, err
	}
	_ = unix.Close(fds.stdin) // so that its writer notices when the program stops reading
	_ = unix.Close(fds.stdout)
	if driver != nil {
		go driver.runSignals(stopped)
		go driver.runMeter(t.MemoryLimit)
	}
	var usage unix.Rusage
	code := awaitExit(pid, &usage)
	if driver != nil {
		driver.maxRSS = usage.Maxrss
	}
	waiting := background.Begin(t.BackgroundTimeoutMs, func(line string) { _, _ = os.Stderr.WriteString(line) })
	for t.AwaitBackground {
		left := findInSession(pid)
		if left == 0 {
			break
		} else if waiting.HasExpired(left) {
			return cmp.Or(code, background.ExitCode), nil
		}
		select {
		case s := <-stopped:
			return max(code, exitCode(s.(syscall.Signal))), nil // its files may be incomplete, so it has not succeeded
		case <-time.After(backgroundPoll):
		}
	}
	return code, nil
}

// restrictThread gives the calling thread the restrictions that the task inherits, and returns the attributes of the task's process.
func restrictThread(t task) (*syscall.SysProcAttr, error) {
	err := errors.Join(unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	if err != nil {
		return nil, err
	}
	sys := &syscall.SysProcAttr{Setsid: true, Credential: t.User}
	if t.User != nil { // it loses init's capabilities with its user
		if t.MayWriteAll {
			sys.AmbientCaps = []uintptr{unix.CAP_DAC_OVERRIDE}
		}
		return sys, nil
	}
	if os.Geteuid() == 0 {
		_ = chownIgnored() // without seccomp, only the programs that call chown fail
	}
	var keep [2]unix.CapUserData
	if t.MayWriteAll {
		keep[0] = unix.CapUserData{Effective: 1 << unix.CAP_DAC_OVERRIDE, Permitted: 1 << unix.CAP_DAC_OVERRIDE}
	}
	return sys, unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &keep[0])
}

// exitCode returns the code with which shells report a signal.
func exitCode(s syscall.Signal) int { return 128 + int(s) }

// awaitExit reaps processes until pid has ended, and returns its exit code.
func awaitExit(pid int, usage *unix.Rusage) int {
	for {
		var status unix.WaitStatus
		ended, err := unix.Wait4(-1, &status, 0, usage)
		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return 1 // not possible while pid is a child
		case ended == pid && status.Signaled():
			return exitCode(status.Signal())
		case ended == pid:
			return status.ExitStatus()
		}
	}
}

// findInSession reaps the processes that have exited, and returns one of a session, or 0.
func findInSession(session int) int {
	for {
		if ended, _ := unix.Wait4(-1, nil, unix.WNOHANG, nil); ended <= 0 {
			break
		}
	}
	return proctree.FindInSession(session, func() (pids []int) {
		processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
		for _, dir := range processes {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			pids = append(pids, pid)
		}
		return pids
	})
}
