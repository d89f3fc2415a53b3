package apptainer

import (
	"errors"
	"os"
	"os/signal"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// backgroundPoll is how often init checks whether the background processes of a program have ended.
const backgroundPoll = 10 * time.Millisecond

// supervise runs the program as a child of PID 1, and exits with its exit code. The kernel then kills all other processes of the
// container. It returns only if the program cannot start.
func supervise(program string, t task) error {
	goruntime.LockOSThread() // the settings below belong to a thread
	if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0); err != nil {
		return err
	}
	_ = ignoreChown() // without seccomp, only the programs that call chown fail
	// The driver signals the program itself. These only have to leave init alive.
	stopped := make(chan os.Signal, 1)
	signal.Notify(stopped, unix.SIGTERM, unix.SIGINT, unix.SIGQUIT, unix.SIGHUP, unix.SIGABRT, unix.SIGALRM, unix.SIGUSR1, unix.SIGUSR2)
	unix.CloseOnExec(stdinFD)
	unix.CloseOnExec(stdoutFD)
	pid, err := syscall.ForkExec(program, t.Argv, &syscall.ProcAttr{Env: t.Env, Files: []uintptr{stdinFD, stdoutFD, 2},
		Sys: &syscall.SysProcAttr{Setsid: true}})
	if err != nil {
		return err
	}
	_ = unix.Close(stdinFD) // so that its writer notices when the program stops reading
	code := awaitExit(pid)
	for t.AwaitBackground && hasSession(pid) {
		select {
		case s := <-stopped:
			os.Exit(max(code, exitCode(s.(syscall.Signal)))) // its files may be incomplete, so it has not succeeded
		case <-time.After(backgroundPoll):
		}
	}
	os.Exit(code)
	return nil
}

// exitCode returns the code with which shells report a signal.
func exitCode(s syscall.Signal) int { return 128 + int(s) }

// awaitExit reaps processes until pid has ended, and returns its exit code.
func awaitExit(pid int) int {
	for {
		var status unix.WaitStatus
		ended, err := unix.Wait4(-1, &status, 0, nil)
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

// hasSession reaps the orphans that have ended, and reports whether a session still has processes. Daemons have left it.
func hasSession(session int) bool {
	for {
		if ended, _ := unix.Wait4(-1, nil, unix.WNOHANG, nil); ended <= 0 {
			break
		}
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	return slices.ContainsFunc(processes, func(dir string) bool {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		id, err := unix.Getsid(pid)
		return err != nil || id == session // one that is gone counts once more, because its children may be missing from the list
	})
}
