package containerexec

import (
	"errors"
	"fmt"
	"os"
	goruntime "runtime"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/internal/residue"
)

// serveTasks is the init of a pooled container. It returns when the driver closes the socket, or a task has left something behind.
func serveTasks(t task, fds descriptors) error {
	if os.Getpid() != 1 { // only then does kill(-1) mean the container
		return errors.New("the container has no PID namespace of its own")
	}
	// The driver gives the runtime this score too, but that may have started init before.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(t.OOMScore)), 0) // it cannot lower a higher one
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
	goruntime.LockOSThread() // it starts the tasks
	for baseline := residue.NewBaseline("/dev", "/dev/shm", "/run"); ; {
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
		err = errors.Join(err, control.Close(), unix.Dup3(idleStderr, unix.Stderr, 0))
		r.IsClean = err == nil && !residue.Matters(baseline.Find(), t.IsHostNetwork)
		if driver.sendReport(r); !r.IsClean {
			return nil
		}
	}
}
