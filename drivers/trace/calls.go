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

// handlers has the system calls that are recorded, by their numbers.
var handlers = func() map[uint32]func(call) {
	table := map[uint32]func(call){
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

		unix.SYS_CONNECT: call.connect,
		unix.SYS_LISTEN:  call.listen,

		unix.SYS_IO_URING_SETUP: call.setUpRing,
		unix.SYS_MOUNT:          call.changeMounts,
		unix.SYS_MOVE_MOUNT:     call.changeMounts,
		unix.SYS_CHROOT:         call.changeMounts,
		unix.SYS_PIVOT_ROOT:     call.changeMounts,
		unix.SYS_SETNS:          call.changeMounts,
	}
	maps.Copy(table, archHandlers)
	for number, decode := range openers {
		table[number] = func(c call) { c.task.open(decode(c)) }
	}
	return table
}()

// openers return the path and the flags of the calls that open a file.
var openers = func() map[uint32]func(call) (name, uint64) {
	table := map[uint32]func(call) (name, uint64){
		unix.SYS_OPENAT:  func(c call) (name, uint64) { return c.path(0, 1), c.args[2] },
		unix.SYS_OPENAT2: call.openHow,
	}
	maps.Copy(table, archOpeners)
	return table
}()

// name is a path that a system call uses.
type name struct {
	path     string // absolute, but not clean; "" if the call will fail, or has no file
	relative bool   // the call has spelled it relative to a directory
}

// path returns the path that the arguments with two indexes name: a directory's descriptor, and a string.
func (c call) path(dirIndex, textIndex int) name {
	text, ok := c.text(textIndex)
	if !ok {
		return name{}
	}
	return c.locate(dirIndex, text)
}

func (c call) text(index int) (text string, ok bool) {
	text, err := c.readString(c.args[index])
	c.noteError(err)
	return text, err == nil
}

func (c call) locate(dirIndex int, text string) name {
	link, rest, relative := "cwd", text, !filepath.IsAbs(text)
	if !relative {
		if link, rest = cutOwnLink(text); link == "" {
			return name{path: text}
		}
	} else if dirIndex != cwd {
		link = descriptorLink(int(int32(c.args[dirIndex])))
	}
	dir, err := c.linkedPath(link)
	c.noteError(err)
	if dir == "" || rest == "" {
		return name{dir, relative}
	}
	return name{absolute(dir, rest), relative}
}

// cutOwnLink divides a path that begins with a link of the process itself, such as /proc/self/cwd or /dev/fd/3. link is below /proc/PID.
func cutOwnLink(path string) (link, rest string) {
	for _, prefix := range [...]string{"/proc/self/", "/proc/thread-self/", "/dev/"} {
		inner, found := strings.CutPrefix(path, prefix)
		if !found {
			continue
		}
		switch link, rest, _ = strings.Cut(inner, "/"); {
		case link == "fd" && rest != "":
			number, rest, _ := strings.Cut(rest, "/")
			return "fd/" + number, strings.TrimLeft(rest, "/")
		case prefix != "/dev/" && (link == "cwd" || link == "root"):
			return link, strings.TrimLeft(rest, "/")
		}
	}
	return "", ""
}

// noteError handles an error in reading the tracee. Most mean that the call itself will fail.
func (c call) noteError(err error) {
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.ENOSYS) {
		c.task.noteGap("the memory of one of its processes cannot be read")
	}
}

func (c call) probeAt(flags uint64) {
	if text, _ := c.text(1); text != "" { // without a name it stands for fstat, and the file is known
		c.task.probe(c.locate(0, text), flags&unix.AT_SYMLINK_NOFOLLOW == 0)
	}
}

// openHow decodes openat2.
func (c call) openHow() (name, uint64) {
	const resolveOffset = 16 // in struct open_how
	flags := c.readWord(c.args[2])
	if c.readWord(c.args[2]+resolveOffset)&unix.RESOLVE_IN_ROOT == 0 {
		return c.path(0, 1), flags
	}
	if text, ok := c.text(1); ok {
		if root := c.locate(0, ""); root.path != "" {
			return c.task.resolveInRoot(root.path, text, flags&unix.O_NOFOLLOW == 0), flags | unix.O_NOFOLLOW
		}
	}
	return name{}, 0
}

// setUpRing handles io_uring_setup. Most rings only wait for events. The one that libuv opens files with has a thread in the kernel.
func (c call) setUpRing() {
	const flagsOffset, setupSQPoll = 8, 2 // in struct io_uring_params
	if c.readWord(c.args[1]+flagsOffset)&setupSQPoll != 0 {
		c.task.noteGap("it uses io_uring")
	}
}

func (c call) list() {
	dir, err := c.linkedPath(descriptorLink(int(int32(c.args[0]))))
	c.noteError(err)
	if dir != "" {
		c.task.list(dir, c.isPython)
	}
}

// execute handles execve. argv is the address of its arguments. A search of PATH leaves the bare name in the first.
func (c call) execute(program name, argv uint64) {
	first, _ := c.readString(c.readWord(argv)) // there may be none
	dir, _ := c.linkedPath("cwd")              // path has reported the error
	c.task.execute(program, dir, first == filepath.Base(program.path))
}
