package apptainer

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
}

// InitMain is the first program in a container. It returns only if it cannot become the task's program.
func InitMain() int {
	control := os.NewFile(controlFD, "control")
	err := execute(control)
	_, _ = control.WriteAt([]byte(err.Error()), 0) // nothing else can report it
	return 1
}

func execute(control *os.File) error {
	var t task
	err := gob.NewDecoder(io.NewSectionReader(control, int64(len(pending)), math.MaxInt32)).Decode(&t)
	if err := errors.Join(err, control.Truncate(0), unix.Dup3(stderrFD, 2, 0), unix.Close(stderrFD)); err != nil {
		return fmt.Errorf("start the container: %w", err)
	}
	if len(t.Argv) == 0 {
		os.Exit(0)
	}
	unix.CloseOnExec(controlFD)
	unix.Umask(t.Umask)
	for _, m := range t.Mounts {
		if err := m.verify(); err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
	}
	if err := os.Chdir(t.Dir); err != nil {
		return fmt.Errorf("enter the working directory: %w", err)
	}
	for _, v := range t.Env {
		if path, ok := strings.CutPrefix(v, "PATH="); ok {
			_ = os.Setenv("PATH", path) // fails for a NUL, as Exec then does
		}
	}
	program, err := osexec.LookPath(t.Argv[0])
	if err != nil && !errors.Is(err, osexec.ErrDot) {
		return fmt.Errorf("start command %q in the image: %w", t.Argv[0], errors.Unwrap(err))
	}
	if t.Supervise {
		err = supervise(program, t)
	} else {
		err = syscall.Exec(program, t.Argv, t.Env)
	}
	switch {
	case errors.Is(err, syscall.ENOENT):
		return fmt.Errorf("command %q needs an interpreter or a loader that the image does not have", t.Argv[0])
	case errors.Is(err, syscall.ENOEXEC):
		return fmt.Errorf("command %q is neither a program for this machine nor a script with a #! line", t.Argv[0])
	}
	return fmt.Errorf("start command %q: %w", t.Argv[0], err)
}
