package containerexec

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// Offsets in struct seccomp_data.
const numberOffset, archOffset = 0, 4

// ignoreChown makes chown succeed without effect in the calling thread and its future children. tar, cp -a and package managers restore
// owners when they run as root, and fail if they cannot. But the root of these containers is one user of the host, who must own all files.
func ignoreChown() error {
	const load, jumpIfEqual = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ
	allow := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}
	succeed := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO} // with errno 0
	filter := []unix.SockFilter{{Code: load, K: archOffset}, {Code: jumpIfEqual, K: auditArch, Jt: 1}, allow, {Code: load, K: numberOffset}}
	for _, number := range chownCalls {
		filter = append(filter, unix.SockFilter{Code: jumpIfEqual, K: number, Jf: 1}, succeed)
	}
	filter = append(filter, allow)
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// Without SPEC_ALLOW, older kernels slow the task down with a mitigation of Spectre.
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return errno
	}
	return nil
}
