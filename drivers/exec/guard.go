package exec

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	osexec "os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/proctree"
)

// guard is a process that kills the tasks if this process is killed. The kernel kills only the programs themselves, and not their
// children. The guard waits for the end of a pipe, and then reads the running executions from a file in memory.
//
// A nil guard does nothing.
type guard struct {
	pipe  *os.File
	table *os.File // an entry for each slot: the program's pid, its pipes and its identifying variables, each followed by a NUL
	wait  func() error
}

const (
	// guardEntrySize is the size of an entry in bytes. It holds the longest IDs.
	guardEntrySize = 512
	// guardScript waits in a shell, which starts in a twentieth of the time of the agent's binary. A line means an orderly end.
	guardScript = `trap '' HUP INT QUIT TERM; read line || exec "$@"`
	// guardRounds bounds the searches for processes, which may fork meanwhile.
	guardRounds = 10
)

// GuardName is the name under which the agent's binary runs [GuardMain], as in "agent plugin exec-guard".
const GuardName = "exec-guard"

// startGuard starts the guard. command must call [GuardMain].
func startGuard(command []string) (*guard, error) {
	fd, err := unix.MemfdCreate("sheaf-tasks", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create the table of tasks: %w", err)
	}
	g := &guard{table: os.NewFile(uintptr(fd), "tasks")}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, g.table.Close())
	}
	defer r.Close()
	g.pipe = w
	if isExecutable("/bin/sh") {
		command = append([]string{"/bin/sh", "-c", guardScript, "sheaf-guard"}, command...)
	}
	cmd := &osexec.Cmd{Path: command[0], Args: command, Env: []string{}, Dir: "/", Stdin: r, ExtraFiles: []*os.File{g.table},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if g.wait, err = proctree.StartHelper(cmd); err != nil {
		return nil, errors.Join(err, w.Close(), g.table.Close())
	}
	return g, nil
}

// record sets the entry of a slot. A pid of 0 is not known yet, and no variables clear the entry. A program may start others before its
// pid is recorded, so its session is then found through any process with its variables, or with one of its pipes as stdout or stderr.
func (g *guard) record(slot, pid int, env []string, pipes ...int) {
	if g == nil {
		return
	}
	var entry [guardEntrySize]byte
	b := append(strconv.AppendInt(entry[:0], int64(pid), 10), 0)
	for _, fd := range pipes {
		var pipe unix.Stat_t
		if unix.Fstat(fd, &pipe) == nil {
			b = fmt.Appendf(b, "pipe:[%d] ", pipe.Ino)
		}
	}
	b = append(b, 0)
	for _, v := range env {
		if strings.HasPrefix(v, "SHEAF_EXECUTION_ID=") || strings.HasPrefix(v, "SHEAF_NODE_ID=") {
			b = append(append(b, v...), 0)
		}
	}
	_, _ = g.table.WriteAt(entry[:], int64(slot)*guardEntrySize) // fails only without memory
}

// close dismisses the guard.
func (g *guard) close() {
	if g == nil {
		return
	}
	_, _ = g.pipe.WriteString("\n") // fails if the guard was killed
	_ = errors.Join(g.pipe.Close(), g.table.Close(), g.wait())
}

// GuardMain is the main function of the process that [Driver.Guard] starts. It returns the exit code.
func GuardMain() int {
	if n, _ := os.Stdin.Read(make([]byte, 1)); n > 0 {
		return 0
	}
	table, err := io.ReadAll(os.NewFile(3, "tasks"))
	if err != nil {
		return 1
	}
	tasks := readGuardTable(table)
	killed := map[int]bool{}
	for range guardRounds {
		before := len(killed) + len(tasks.sessions)
		processes, _ := filepath.Glob("/proc/[0-9]*")
		for _, p := range processes {
			if pid, _ := strconv.Atoi(filepath.Base(p)); !killed[pid] && tasks.claim(pid) {
				killed[pid] = true
				proctree.Kill(pid)
			}
		}
		if len(killed)+len(tasks.sessions) == before {
			break
		}
	}
	return 0
}

// guardedTasks is what identifies the processes of the running executions.
type guardedTasks struct {
	sessions map[int]bool
	entries  []guardEntry
}

type guardEntry struct {
	pipes     []string // as /proc shows them; only while its own session is unknown
	variables []string
}

func readGuardTable(table []byte) guardedTasks {
	tasks := guardedTasks{sessions: map[int]bool{}}
	for entry := range slices.Chunk(table, guardEntrySize) {
		fields := strings.Split(string(bytes.TrimRight(entry, "\x00")), "\x00")
		if pid, _ := strconv.Atoi(fields[0]); pid > 0 {
			tasks.sessions[pid] = true
		}
		if len(fields) > 2 {
			tasks.entries = append(tasks.entries, guardEntry{strings.Fields(fields[1]), fields[2:]})
		}
	}
	return tasks
}

// claim reports whether a process belongs to a task. If that task's session is unknown, it adds the session of the process.
func (t guardedTasks) claim(pid int) bool {
	session, err := unix.Getsid(pid)
	if err != nil || t.sessions[session] {
		return err == nil
	}
	env := processEnv(pid)
	for _, e := range t.entries {
		lacksVariable := slices.ContainsFunc(e.variables, func(v string) bool { return !bytes.Contains(env, []byte("\x00"+v+"\x00")) })
		if lacksVariable && !writesTo(pid, e.pipes) {
			continue
		}
		if len(e.pipes) > 0 {
			t.sessions[session] = true
		}
		return true
	}
	return false
}

// writesTo reports whether one of some pipes is the stdout or stderr of a process.
func writesTo(pid int, pipes []string) bool {
	return len(pipes) > 0 && slices.ContainsFunc([]int{unix.Stdout, unix.Stderr}, func(fd int) bool {
		target, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, fd)) // it may be closed, or another user's
		return slices.Contains(pipes, target)
	})
}
