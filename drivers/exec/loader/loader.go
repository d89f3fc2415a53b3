//go:build linux

// Package loader prepares the process of a program for a driver without root. Go runs no code between a fork and its exec, so the driver
// starts its own binary. That mounts files in a user namespace and gives up its capability, or enters a Landlock domain. Then it executes
// the program.
//
// That happens while packages are initialized. This one must import nothing but syscall: then it comes before nearly all others, which
// take ten times as long.
package loader

import (
	"syscall"
	"unsafe"
)

// One of these is first in the environment of a loader. The program's variables follow, each after a prefix, so that Go's runtime does not
// act on them. Its arguments are pairs of a source and a target, "", the program's path, and the program's arguments. Without a program
// it exits with 0.
const (
	withMounts, withLandlock = "SHEAF_LOADER=mounts", "SHEAF_LOADER=landlock"
	variablePrefix           = "_"
)

// The descriptors after stderr. A loader writes one byte to the first if it cannot execute the program: the errno.
const errorFD, rulesetFD = 3, 4

// Path is the program that [Command] is for.
const Path = "/proc/self/exe"

// These have the same numbers on all architectures.
const (
	sysOpenTree, sysMoveMount, sysMountSetattr = 428, 429, 442
	sysLandlockRestrictSelf                    = 446

	prSetNoNewPrivs = 38

	capSysAdmin       = 21
	capabilityVersion = 0x20080522
	atEmptyPath       = 0x1000
	openTreeClone     = 1
	moveFromEmptyPath = 4
	attrReadOnly      = 1
)

// Mount is a file or directory to mount. It is read-only, unless it is mounted on itself.
type Mount struct{ Source, Target string }

// Command changes attr to start a loader, and returns its arguments. program may be "". Append the descriptor for an error to the three
// Files of attr. Without mounts, also append that of a Landlock ruleset.
func Command(mounts []Mount, program string, argv []string, attr *syscall.ProcAttr) (args []string) {
	for _, m := range mounts {
		args = append(args, m.Source, m.Target)
	}
	env := []string{withLandlock}
	for _, variable := range attr.Env {
		env = append(env, variablePrefix+variable)
	}
	if attr.Env = env; len(mounts) > 0 {
		env[0] = withMounts
		enterNamespace(attr)
	}
	return append(append(args, "", program), argv...)
}

func enterNamespace(attr *syscall.ProcAttr) {
	sys, uid, gid := *attr.Sys, syscall.Geteuid(), syscall.Getegid()
	sys.Cloneflags, sys.AmbientCaps = sys.Cloneflags|syscall.CLONE_NEWUSER|syscall.CLONE_NEWNS, []uintptr{capSysAdmin}
	sys.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: uid, Size: 1}}
	sys.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: gid, Size: 1}}
	attr.Sys = &sys
}

func init() {
	env := syscall.Environ()
	if len(env) == 0 || env[0] != withMounts && env[0] != withLandlock {
		return
	}
	args := arguments()
	for ; len(args) > 1 && args[0] != ""; args = args[2:] {
		check("mount "+args[0], mount(args[0], args[1]))
	}
	if len(args) < 3 {
		syscall.Exit(0)
	}
	if env[0] == withLandlock {
		check("enter the Landlock domain", restrict())
	} else {
		check("drop capabilities", dropCapabilities())
	}
	env = env[1:]
	for i, variable := range env {
		env[i] = variable[len(variablePrefix):]
	}
	syscall.CloseOnExec(errorFD)
	err := syscall.Exec(args[1], args[2:], env)
	if err == syscall.ENOEXEC && isText(args[1]) { // shells run such scripts themselves
		err = syscall.Exec("/bin/sh", append([]string{"sh", args[1]}, args[3:]...), env)
	}
	errno, _ := err.(syscall.Errno) //nolint:errorlint // this package cannot import errors
	_, _ = syscall.Write(errorFD, []byte{byte(errno)})
	syscall.Exit(126)
}

func dropCapabilities() error {
	header, none := [2]uint32{capabilityVersion}, [6]uint32{}
	_, _, errno := syscall.RawSyscall(syscall.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&none)), 0)
	if errno != 0 {
		return errno
	}
	return nil
}

// restrict concerns only this thread, which is the one that remains after the exec.
func restrict() error {
	_, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, prSetNoNewPrivs, 1, 0, 0, 0, 0)
	if errno == 0 {
		_, _, errno = syscall.RawSyscall(sysLandlockRestrictSelf, rulesetFD, 0, 0)
	}
	if errno != 0 {
		return errno
	}
	return syscall.Close(rulesetFD)
}

func isText(program string) bool {
	fd, err := syscall.Open(program, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	header := make([]byte, 256)
	n, err := syscall.Read(fd, header)
	return err == nil && IsText(header[:n])
}

// IsText reports whether the beginning of a file could be that of a script.
func IsText(header []byte) bool {
	for _, b := range header {
		if b < ' ' && (b < '\t' || b > '\r') && b != '\x1b' {
			return false
		}
	}
	return true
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
