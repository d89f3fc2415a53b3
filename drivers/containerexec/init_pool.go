package containerexec

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// serveTasks is the init of a pooled container. It returns when the driver closes the socket, or a task has left something behind.
func serveTasks(t task, fds descriptors) error {
	if os.Getpid() != 1 { // only then does kill(-1) mean the container
		return errors.New("the container has no PID namespace of its own")
	}
	socket := unix.Stdin
	if t.Supervise {
		socket = fds.stdin
		unix.CloseOnExec(fds.stdout)
	}
	unix.CloseOnExec(socket)
	idleStderr, err := unix.FcntlInt(uintptr(unix.Stderr), unix.F_DUPFD_CLOEXEC, 0)
	if err == nil { // otherwise a task could reach the socket, and so the next task, through /proc
		err = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	}
	if err != nil {
		return fmt.Errorf("start the container: %w", err)
	}
	for _, m := range t.Mounts {
		if err := m.verify(); err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
	}
	for clean := sharedState(); ; {
		sockets, err := receiveFiles(socket, 1)
		if err != nil {
			return nil //nolint:nilerr // the driver has closed it
		}
		driver, own, err := receiveTask(sockets[0])
		if err != nil {
			return nil //nolint:nilerr // likewise
		}
		control := os.NewFile(uintptr(own.control), "control")
		code, err := execute(control, own, driver)
		if err != nil {
			_, _ = control.WriteAt([]byte(err.Error()), 0) // nothing else can report it
		}
		r := driver.finish(code)
		r.IsClean = errors.Join(err, control.Close(), unix.Dup3(idleStderr, unix.Stderr, 0)) == nil && sharedState() == clean
		if driver.sendReport(r); !r.IsClean {
			return nil
		}
	}
}

// sharedState describes all that a task could leave to the next one outside its mounts: files in memory, and objects of System V.
func sharedState() string {
	var state strings.Builder
	for _, top := range []string{"/dev", "/dev/shm", "/dev/mqueue", "/run"} {
		var st unix.Stat_t
		if unix.Access(top, unix.W_OK) != nil || unix.Stat(top, &st) != nil {
			continue
		}
		_ = filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
			if state.WriteString(path); err != nil || !e.IsDir() && !e.Type().IsRegular() {
				return nil //nolint:nilerr // its name is all that a task could see
			}
			var own unix.Stat_t
			if unix.Lstat(path, &own) != nil || own.Dev != st.Dev {
				if e.IsDir() {
					return fs.SkipDir
				}
				return nil
			}
			if fmt.Fprintln(&state, own.Mode); !e.IsDir() {
				fmt.Fprintln(&state, own.Size, own.Ctim)
			}
			return nil
		})
	}
	for _, kind := range []string{"msg", "sem", "shm"} {
		list, _ := os.ReadFile("/proc/sysvipc/" + kind) // the kernel may have none
		state.Write(list)
	}
	return state.String()
}
