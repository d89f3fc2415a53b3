package containerexec

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	osexec "os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// InitName is the name under which the agent's binary runs [InitMain], as in "agent plugin apptainer-init".
const InitName = "apptainer-init"

// The descriptors that init gets through Apptainer. The control file begins with pending and has the task. Init empties it when it
// executes the program, or replaces it by an error. Only an init that supervises gets stdinFD and stdoutFD.
const (
	controlFD = 3
	stderrFD  = 4
	stdinFD   = 5
	stdoutFD  = 6
	pending   = "\x00"
)

// task is the program of a container. Apptainer itself would add variables, evaluate the image's scripts, and replace bytes that are not
// UTF-8. Its failures could not be distinguished from the exit code 255.
type task struct {
	Argv, Env []string // without Argv, init only shows that a container starts
	Dir       string
	Umask     int
	Mounts    []checkedMount
	// Supervise keeps init as PID 1, where a program would ignore signals and reap no orphans.
	Supervise, AwaitBackground bool
	BackgroundTimeoutMs        int64

	// IsPooled replaces the program: init runs the tasks that come on its stdin.
	IsPooled      bool
	IsHostNetwork bool // only with IsPooled, like the next
	OOMScore      int

	// The rest is for engines and pooled containers.
	MemoryLimit int64
	Volumes     []string            // that Docker has mounted
	User        *syscall.Credential // if init is another user
	MayWriteAll bool                // the task keeps CAP_DAC_OVERRIDE
}

// descriptors are those that init has inherited, or received from the driver.
type descriptors struct{ control, stderr, stdin, stdout int }

// InitMain is the first program in a container. It becomes the task's program, or returns an exit code.
func InitMain() int {
	fds := descriptors{control: controlFD, stderr: stderrFD, stdin: stdinFD, stdout: stdoutFD}
	var driver *driverConn // nil without an engine
	if socket := os.Getenv(socketVariable); socket != "" {
		var err error
		if driver, fds, err = connectToDriver(socket); err != nil {
			fmt.Fprintln(os.Stderr, "connect to the mounted socket:", err)
			return 1
		}
	}
	control := os.NewFile(uintptr(fds.control), "control")
	code, err := execute(control, fds, driver)
	if err != nil {
		_, _ = control.WriteAt([]byte(err.Error()), 0) // nothing else can report it
		return 1
	}
	if driver != nil {
		driver.sendReport(driver.finish(code))
	}
	return code
}

// execute runs the task in the control file. It returns an error if its program cannot start.
func execute(control *os.File, fds descriptors, driver *driverConn) (exitCode int, _ error) {
	var t task
	err := gob.NewDecoder(io.NewSectionReader(control, int64(len(pending)), math.MaxInt32)).Decode(&t)
	if err := errors.Join(err, control.Truncate(0), unix.Dup3(fds.stderr, 2, 0), unix.Close(fds.stderr)); err != nil {
		return 0, fmt.Errorf("start the container: %w", err)
	}
	unix.CloseOnExec(fds.control)
	if t.IsPooled {
		return 0, serveTasks(t, fds)
	}
	if len(t.Argv) == 0 {
		return 0, nil
	}
	program, err := t.prepare()
	if err != nil {
		return 0, err
	}
	if t.Supervise {
		exitCode, err = supervise(program, t, fds, driver)
	} else {
		err = syscall.Exec(program, t.Argv, t.Env)
	}
	switch {
	case err == nil:
		return exitCode, nil
	case errors.Is(err, syscall.ENOENT):
		return 0, fmt.Errorf("command %q needs an interpreter or a loader that the image does not have", t.Argv[0])
	case errors.Is(err, syscall.ENOEXEC):
		return 0, fmt.Errorf("command %q is neither a program for this machine nor a script with a #! line", t.Argv[0])
	}
	return 0, fmt.Errorf("start command %q: %w", t.Argv[0], err)
}

// prepare checks the container, gives this process what the task inherits, and returns the path of its program.
func (t task) prepare() (program string, _ error) {
	for _, m := range t.Mounts {
		if err := m.verify(); err != nil {
			return "", fmt.Errorf("mount %s: %w", m.Target, err)
		}
	}
	for _, volume := range t.Volumes {
		if err := t.protectVolume(volume); err != nil {
			return "", fmt.Errorf("the image's VOLUME %s: %w", volume, err)
		}
	}
	unix.Umask(t.Umask)
	_ = os.MkdirAll(t.Dir, 0o777) // as every runtime but Apptainer does; Chdir reports a failure
	if err := os.Chdir(t.Dir); err != nil {
		return "", fmt.Errorf("enter the working directory: %w", err)
	}
	for _, v := range t.Env {
		if path, ok := strings.CutPrefix(v, "PATH="); ok {
			_ = os.Setenv("PATH", path) // fails for a NUL, as Exec then does
		}
	}
	program, err := osexec.LookPath(t.Argv[0])
	if err != nil && !errors.Is(err, osexec.ErrDot) {
		return "", fmt.Errorf("start command %q in the image: %w", t.Argv[0], errors.Unwrap(err))
	}
	return program, nil
}
