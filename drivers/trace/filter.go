package trace

import (
	"errors"
	"maps"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Offsets in struct seccomp_data. The low half of an argument comes first.
const numberOffset, archOffset, argsOffset = 0, 4, 16

// buildFilter returns a program that stops a thread for its tracer at the calls of handlers. It reads no argument of other calls, so
// the kernel caches their result. Programs of other architectures pass; executing one is a gap.
func buildFilter() []unix.SockFilter {
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	// branch skips some instructions if the test holds, and some if it does not.
	branch := func(test uint16, value uint32, skipTrue, skipFalse uint8) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | test, K: value, Jt: skipTrue, Jf: skipFalse}
	}
	allow := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}
	trap := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_TRACE}

	program := []unix.SockFilter{load(archOffset), branch(unix.BPF_JEQ, nativeArch, 1, 0), allow, load(numberOffset)}
	for _, number := range slices.Sorted(maps.Keys(handlers)) {
		body := []unix.SockFilter{trap}
		if flags, found := emptyPathFlags[number]; found { // some programs set the flag with a path too, but then use AT_FDCWD
			workingDir := int32(unix.AT_FDCWD)
			body = []unix.SockFilter{
				load(argsOffset + 8*flags), branch(unix.BPF_JSET, unix.AT_EMPTY_PATH, 0, 3),
				load(argsOffset), branch(unix.BPF_JEQ, uint32(workingDir), 1, 0),
				allow, trap,
			}
		}
		program = append(append(program, branch(unix.BPF_JEQ, number, 0, uint8(len(body)))), body...)
	}
	return append(program, allow)
}

// installFilter puts the filter on the calling thread, permanently.
func installFilter() error {
	filter := buildFilter()
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	install := func() error {
		// Without SPEC_ALLOW, older kernels slow the task down with a mitigation of Spectre.
		_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW,
			uintptr(unsafe.Pointer(&program)))
		if errno != 0 {
			return errno
		}
		return nil
	}
	if err := install(); !errors.Is(err, unix.EACCES) { // root needs no no_new_privs
		return err
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	return install()
}
