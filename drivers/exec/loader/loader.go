//go:build linux

// Package loader mounts files for a program of a user without root. Go runs no code between a fork and its exec, so the driver starts its
// own binary in a user namespace, which mounts the files, gives up its capability, and executes the program.
//
// That happens while packages are initialized. This one must import nothing but syscall: then it comes before nearly all others, which
// take ten times as long.
package loader

import (
	"syscall"
	"unsafe"
)

// variable is first in the environment of a loader. Its arguments are pairs of a source and a target, "", the program's path, and the
// program's arguments. Without a program it exits with 0.
const variable = "SHEAF_LOADER=1"

// Path is the program that [Command] is for.
const Path = "/proc/self/exe"

// These have the same numbers on all architectures.
const (
	sysOpenTree, sysMoveMount, sysMountSetattr = 428, 429, 442

	capSysAdmin       = 21
	capabilityVersion = 0x20080522
	atEmptyPath       = 0x1000
	openTreeClone     = 1
	moveFromEmptyPath = 4
	attrReadOnly      = 1
)

// Mount is a file or directory to mount. It is read-only, unless it is mounted on itself.
type Mount struct{ Source, Target string }

// Command changes attr to start a loader, and returns its arguments. program may be "".
func Command(mounts []Mount, program string, argv []string, attr *syscall.ProcAttr) (args []string) {
	for _, m := range mounts {
		args = append(args, m.Source, m.Target)
	}
	attr.Env = append([]string{variable}, attr.Env...)
	sys, uid, gid := *attr.Sys, syscall.Geteuid(), syscall.Getegid()
	sys.Cloneflags, sys.AmbientCaps = sys.Cloneflags|syscall.CLONE_NEWUSER|syscall.CLONE_NEWNS, []uintptr{capSysAdmin}
	sys.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: uid, Size: 1}}
	sys.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: gid, Size: 1}}
	attr.Sys = &sys
	return append(append(args, "", program), argv...)
}

func init() {
	env := syscall.Environ()
	if len(env) == 0 || env[0] != variable {
		return
	}
	args := arguments()
	for ; len(args) > 1 && args[0] != ""; args = args[2:] {
		check("mount "+args[0], mount(args[0], args[1]))
	}
	if len(args) < 3 {
		syscall.Exit(0)
	}
	header, none := [2]uint32{capabilityVersion}, [6]uint32{}
	_, _, errno := syscall.RawSyscall(syscall.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&none)), 0)
	if errno != 0 {
		check("drop capabilities", errno)
	}
	err := syscall.Exec(args[1], args[2:], env[1:])
	if err == syscall.ENOEXEC { // shells run such scripts themselves
		err = syscall.Exec("/bin/sh", append([]string{"sh", args[1]}, args[3:]...), env[1:])
	}
	check("start "+args[1], err)
}

// check exits after an error, as a shell does that cannot execute a program.
func check(action string, err error) {
	if err != nil {
		_, _ = syscall.Write(syscall.Stderr, []byte("error: "+action+": "+err.Error()+"\n"))
		syscall.Exit(126)
	}
}

func arguments() (args []string) {
	fd, err := syscall.Open("/proc/self/cmdline", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	check("read the arguments", err)
	var arg []byte
	for buf := make([]byte, 64<<10); ; {
		n, err := syscall.Read(fd, buf)
		if check("read the arguments", err); n == 0 {
			return args
		}
		for _, b := range buf[:n] {
			if b != 0 {
				arg = append(arg, b)
				continue
			}
			args, arg = append(args, string(arg)), arg[:0]
		}
	}
}

func mount(source, target string) error {
	from, to, empty, cwd := &append([]byte(source), 0)[0], &append([]byte(target), 0)[0], new(byte), -100
	tree, _, errno := syscall.Syscall(sysOpenTree, uintptr(cwd), uintptr(unsafe.Pointer(from)), openTreeClone|syscall.O_CLOEXEC)
	if attr := [4]uint64{attrReadOnly}; errno == 0 && source != target {
		_, _, errno = syscall.Syscall6(sysMountSetattr, tree, uintptr(unsafe.Pointer(empty)), atEmptyPath, uintptr(unsafe.Pointer(&attr)),
			unsafe.Sizeof(attr), 0)
	}
	if errno == 0 {
		_, _, errno = syscall.Syscall6(sysMoveMount, tree, uintptr(unsafe.Pointer(empty)), uintptr(cwd), uintptr(unsafe.Pointer(to)),
			moveFromEmptyPath, 0)
	}
	if errno != 0 {
		return errno
	}
	return syscall.Close(int(tree))
}
