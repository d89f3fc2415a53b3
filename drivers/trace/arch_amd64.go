package trace

import "golang.org/x/sys/unix"

const nativeArch = unix.AUDIT_ARCH_X86_64

// emptyPathFlags has the calls that may stand for fstat if they have the flag AT_EMPTY_PATH, with the index of their flags.
var emptyPathFlags = map[uint32]uint32{unix.SYS_NEWFSTATAT: 3, unix.SYS_STATX: 2}

var archHandlers = map[uint32]func(call){
	unix.SYS_NEWFSTATAT: func(c call) { c.probeAt(c.args[3]) },
	unix.SYS_RENAMEAT:   func(c call) { c.task.rename(c.path(0, 1), c.path(2, 3), 0) },

	unix.SYS_STAT:     func(c call) { c.task.probe(c.path(cwd, 0), true) },
	unix.SYS_ACCESS:   func(c call) { c.task.probe(c.path(cwd, 0), true) },
	unix.SYS_LSTAT:    func(c call) { c.task.probe(c.path(cwd, 0), false) },
	unix.SYS_READLINK: func(c call) { c.task.probe(c.path(cwd, 0), false) },
	unix.SYS_GETDENTS: call.list,
	unix.SYS_MKDIR:    func(c call) { c.task.create(c.path(cwd, 0)) },
	unix.SYS_MKNOD:    func(c call) { c.task.create(c.path(cwd, 0)) },
	unix.SYS_SYMLINK:  func(c call) { c.task.create(c.path(cwd, 1)) },
	unix.SYS_LINK:     func(c call) { c.task.link(c.path(cwd, 0), c.path(cwd, 1)) },
	unix.SYS_UNLINK:   func(c call) { c.task.remove(c.path(cwd, 0)) },
	unix.SYS_RMDIR:    func(c call) { c.task.remove(c.path(cwd, 0)) },
	unix.SYS_RENAME:   func(c call) { c.task.rename(c.path(cwd, 0), c.path(cwd, 1), 0) },
}

var archOpeners = map[uint32]func(call) (name, uint64){
	unix.SYS_OPEN:  func(c call) (name, uint64) { return c.path(cwd, 0), c.args[1] },
	unix.SYS_CREAT: func(c call) (name, uint64) { return c.path(cwd, 0), unix.O_WRONLY | unix.O_CREAT | unix.O_TRUNC },
}

func decodeRegisters(r *unix.PtraceRegs) (number uint32, args [6]uint64) {
	return uint32(r.Orig_rax), [6]uint64{r.Rdi, r.Rsi, r.Rdx, r.R10, r.R8, r.R9}
}

// followsLeakChecks says that the functions below are implemented.
const followsLeakChecks = true

func clearUntraced(r *unix.PtraceRegs) { r.Rdi &^= unix.CLONE_UNTRACED }

// skipCall has a system call return a result without being made.
func skipCall(r *unix.PtraceRegs, result int64) { r.Orig_rax, r.Rax = ^uint64(0), uint64(result) }

// canRestartCalls says that the functions below are implemented, without which a filter must have no listener.
const canRestartCalls = true

// The results ERESTARTSYS and ERESTARTNOINTR, which only the kernel and tracers see.
const restartIfAllowed, restartAlways = 1<<64 - 512, 1<<64 - 513

func wasInterrupted(r *unix.PtraceRegs) bool { return r.Rax == restartIfAllowed }

func forceRestart(r *unix.PtraceRegs) { r.Rax = restartAlways }
