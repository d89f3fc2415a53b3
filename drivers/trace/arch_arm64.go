package trace

import "golang.org/x/sys/unix"

const nativeArch = unix.AUDIT_ARCH_AARCH64

// emptyPathFlags has the calls that may stand for fstat if they have the flag AT_EMPTY_PATH, with the index of their flags.
var emptyPathFlags = map[uint32]uint32{unix.SYS_FSTATAT: 3, unix.SYS_STATX: 2}

var archHandlers = map[uint32]func(call){
	unix.SYS_FSTATAT:  func(c call) { c.probeAt(c.args[3]) },
	unix.SYS_RENAMEAT: func(c call) { c.task.rename(c.path(0, 1), c.path(2, 3), 0) },
}

var archOpeners map[uint32]func(call) (name, uint64)

func decodeRegisters(r *unix.PtraceRegs) (number uint32, args [6]uint64) {
	return uint32(r.Regs[8]), [6]uint64(r.Regs[:6])
}
