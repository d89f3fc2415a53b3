package trace

import (
	"errors"
	"maps"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// call is a system call that a tracee is about to make. Its result is never seen.
type call struct {
	tracee
	args [6]uint64
	task *recorder
}

// cwd takes the place of the index of a directory's descriptor, in calls that have none.
const cwd = -1

// handlers has all system calls that the filter traps, by their numbers.
var handlers = func() map[uint32]func(call) {
	table := map[uint32]func(call){
		unix.SYS_OPENAT:     func(c call) { c.task.open(c.path(0, 1), c.args[2]) },
		unix.SYS_OPENAT2:    func(c call) { c.task.open(c.path(0, 1), c.readWord(c.args[2])) },
		unix.SYS_STATX:      func(c call) { c.probeAt(c.args[2]) },
		unix.SYS_FACCESSAT:  func(c call) { c.probeAt(0) },
		unix.SYS_FACCESSAT2: func(c call) { c.probeAt(c.args[3]) },
		unix.SYS_READLINKAT: func(c call) { c.probeAt(unix.AT_SYMLINK_NOFOLLOW) },
		unix.SYS_CHDIR:      func(c call) { c.task.probe(c.path(cwd, 0), true) },
		unix.SYS_GETDENTS64: call.list,
		unix.SYS_EXECVE:     func(c call) { c.execute(c.path(cwd, 0), c.args[1]) },
		unix.SYS_EXECVEAT:   func(c call) { c.execute(c.path(0, 1), c.args[2]) },

		unix.SYS_TRUNCATE:  func(c call) { c.task.open(c.path(cwd, 0), unix.O_WRONLY) },
		unix.SYS_MKDIRAT:   func(c call) { c.task.create(c.path(0, 1)) },
		unix.SYS_MKNODAT:   func(c call) { c.task.create(c.path(0, 1)) },
		unix.SYS_SYMLINKAT: func(c call) { c.task.create(c.path(1, 2)) },
		unix.SYS_LINKAT:    func(c call) { c.task.link(c.path(0, 1), c.path(2, 3)) },
		unix.SYS_UNLINKAT:  func(c call) { c.task.remove(c.path(0, 1)) },
		unix.SYS_RENAMEAT2: func(c call) { c.task.rename(c.path(0, 1), c.path(2, 3), c.args[4]) },

		unix.SYS_IO_URING_SETUP: func(c call) { c.task.noteGap("it uses io_uring") },
		unix.SYS_MOUNT:          call.changeMounts,
		unix.SYS_MOVE_MOUNT:     call.changeMounts,
		unix.SYS_CHROOT:         call.changeMounts,
		unix.SYS_PIVOT_ROOT:     call.changeMounts,
		unix.SYS_SETNS:          call.changeMounts,
		unix.SYS_PTRACE:         func(c call) { c.task.abort("it calls ptrace") },
	}
	maps.Copy(table, archHandlers)
	return table
}()

// name is a path that a system call uses.
type name struct {
	path     string // absolute, but not clean; "" if the call will fail, or has no file
	relative bool   // the call has spelled it relative to a directory
}

// path returns the path that the arguments with two indexes name: a directory's descriptor, and a string.
func (c call) path(dirIndex, textIndex int) name {
	text, err := c.readString(c.args[textIndex])
	if err != nil {
		c.noteError(err)
		return name{}
	}
	if filepath.IsAbs(text) {
		return name{path: text}
	}
	fd := unix.AT_FDCWD
	if dirIndex != cwd {
		fd = int(int32(c.args[dirIndex]))
	}
	dir, err := c.descriptorPath(fd)
	c.noteError(err)
	if dir == "" {
		return name{}
	}
	return name{strings.TrimSuffix(dir, "/") + "/" + text, true}
}

// noteError handles an error in reading the tracee. Most mean that the call itself will fail.
func (c call) noteError(err error) {
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.ENOSYS) {
		c.task.noteGap("the memory of one of its processes cannot be read")
	}
}

func (c call) probeAt(flags uint64) { c.task.probe(c.path(0, 1), flags&unix.AT_SYMLINK_NOFOLLOW == 0) }

func (c call) list() {
	dir, err := c.descriptorPath(int(int32(c.args[0])))
	c.noteError(err)
	if dir != "" {
		c.task.list(dir, c.isPython)
	}
}

// execute handles execve. argv is the address of its arguments. A search of PATH leaves the bare name in the first.
func (c call) execute(program name, argv uint64) {
	first, _ := c.readString(c.readWord(argv)) // there may be none
	dir, _ := c.descriptorPath(unix.AT_FDCWD)  // path has reported the error
	c.task.execute(program, dir, first == filepath.Base(program.path))
}

func (c call) changeMounts() { c.task.noteGap("it changes its mounts") }
