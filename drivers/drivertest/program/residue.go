//go:build linux

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The arguments of ioprio_set(2).
const (
	ioprioWhoProcess = 1
	ioprioIdle       = 3 << 13
)

// supervisorID is the user and group of PID 1 with the driver containerd, which hides that process from tasks.
const supervisorID = 2147483647

func init() {
	// leave NAMESPACE WHAT [ARGS] prints the state of its container, and then leaves a residue there. It fails in the given PID
	// namespace, where PID 1 and the user's other processes are the machine's.
	verbs["leave"] = func(args []string) {
		if pidNamespace() == args[0] {
			check(errors.New("the container has no PID namespace of its own"))
		}
		printState()
		residues[args[1]](args[2:])
	}
	// bomb DEPTH starts two copies of itself, down to a depth, and sleeps.
	verbs["bomb"] = func(args []string) {
		startBomb(mustAtoi(args[0]))
		verbs["sleep"]([]string{"30"}) // if nothing kills it
	}
}

// residues maps the name of each residue to a function that gets the arguments after it.
var residues = map[string]func(args []string){
	"nothing":   func([]string) {},
	"file":      func(args []string) { attempt(os.WriteFile(args[0]+"/left", nil, 0o644)) },
	"directory": func(args []string) { attempt(os.Mkdir(args[0]+"/left", 0o755)) },
	"tree": func(args []string) {
		dir := args[0] + "/left"
		if attempt(os.Mkdir(dir, 0o755)) {
			check(errors.Join(os.WriteFile(dir+"/file", nil, 0o644), os.Chmod(dir, 0o700), os.Symlink("/etc", args[0]+"/etc")))
		}
	},
	"links": func(args []string) {
		for name, target := range map[string]string{"root": "/", "passwd": "/etc/passwd", "up": "../../../../etc"} {
			check(os.Symlink(target, args[0]+"/"+name))
		}
	},
	"permissions": func(dirs []string) {
		for _, dir := range dirs {
			attempt(os.Chmod(dir, 0o700))
		}
	},
	"tampering": func(args []string) { verbs["tamper"](args) },
	"big-file": func(args []string) {
		f, mebibyte := must(os.Create(args[0]+"/big")), make([]byte, 1<<20)
		for range mustAtoi(args[1]) {
			must(f.Write(mebibyte))
		}
	},
	"memory": func(args []string) { grow(mustAtoi(args[0])) },

	"shm": func([]string) { check(syscall3(unix.SYS_SHMGET, 0x5ea, 4096, unix.IPC_CREAT|0o666)) },
	"sem": func([]string) { check(syscall3(unix.SYS_SEMGET, 0x5ea, 1, unix.IPC_CREAT|0o666)) },
	"msg": func([]string) { check(syscall3(unix.SYS_MSGGET, 0x5ea, unix.IPC_CREAT|0o666, 0)) },
	"queue": func([]string) {
		name := must(unix.BytePtrFromString("left"))
		_, _, errno := unix.Syscall6(unix.SYS_MQ_OPEN, uintptr(unsafe.Pointer(name)), unix.O_CREAT|unix.O_RDWR, 0o666, 0, 0, 0)
		check(errnoToError(errno))
	},
	// The side that closes a connection first keeps it in TIME_WAIT for a minute.
	"connection": func([]string) {
		l := must(net.Listen("tcp4", "127.0.0.1:0"))
		client := must(net.Dial("tcp4", l.Addr().String()))
		server := must(l.Accept())
		check(client.Close())
		_, _ = server.Read(make([]byte, 1)) // its end
		check(server.Close())
	},
	// All processes with the same open file share its flags.
	"nonblocking": func([]string) { check(unix.SetNonblock(1, true)) },
	"settings": func([]string) {
		unix.Umask(0o777)
		check(errors.Join(os.Chdir("/proc"), unix.Setpriority(unix.PRIO_PROCESS, 0, 19), lowerLimits(0)))
	},

	"process": func([]string) {
		child := exec.Command("/proc/self/exe", "sleep", "30")
		child.Stdout = os.Stdout
		check(child.Start())
	},
	// daemon FILE starts a process in its own session, which ignores signals and holds the file.
	"daemon": func(args []string) {
		child := exec.Command("/proc/self/exe", "ignore")
		child.Dir, child.Stderr, child.SysProcAttr = "/out", must(os.Create(args[0])), &syscall.SysProcAttr{Setsid: true}
		ready := must(child.StdoutPipe())
		check(child.Start())
		must(ready.Read(make([]byte, 1)))
	},
	// It exits when it hits the limit of processes, while its descendants are still forking.
	"bomb": func([]string) {
		startBomb(6)
		verbs["fork"]([]string{"100"})
	},

	"kill":           func([]string) { attempt(unix.Kill(1, unix.SIGKILL)) },
	"attack":         func([]string) { verbs["attack"](nil) },
	"attack-as-init": func([]string) { becomeInitUser(); verbs["attack"](nil) },
	"priority": func([]string) {
		becomeInitUser()
		attempt(unix.Setpriority(unix.PRIO_USER, 0, 19))
	},
	"policy": func([]string) {
		changeInitThreads(func(tid int) error {
			var param int32 // struct sched_param
			_, _, errno := unix.Syscall(unix.SYS_SCHED_SETSCHEDULER, uintptr(tid), unix.SCHED_BATCH, uintptr(unsafe.Pointer(&param)))
			return errnoToError(errno)
		})
	},
	"io-priority": func([]string) {
		changeInitThreads(func(tid int) error { return syscall3(unix.SYS_IOPRIO_SET, ioprioWhoProcess, uintptr(tid), ioprioIdle) })
	},
	"cpu-mask": func([]string) {
		var allowed, first unix.CPUSet
		check(unix.SchedGetaffinity(0, &allowed))
		for cpu := 0; first.Count() == 0; cpu++ {
			if allowed.IsSet(cpu) {
				first.Set(cpu)
			}
		}
		changeInitThreads(func(tid int) error { return unix.SchedSetaffinity(tid, &first) })
	},
	"limits": func([]string) {
		becomeInitUser()
		attempt(lowerLimits(1))
	},
	// proc FILE VALUE writes a setting of PID 1. Its files may belong to root, so the task tries as both users.
	"proc": func(args []string) {
		if path := "/proc/1/" + args[0]; !attempt(os.WriteFile(path, []byte(args[1]), 0)) {
			becomeInitUser()
			attempt(os.WriteFile(path, []byte(args[1]), 0))
		}
	},
}

// attempt reports whether an operation has succeeded. A container may deny it or hide its file, but any other error is fatal.
func attempt(err error) bool {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EROFS) {
		fmt.Fprintln(os.Stderr, "denied:", err)
		return false
	}
	check(err)
	return true
}

// becomeInitUser takes the user and group of PID 1, if the task may.
func becomeInitUser() {
	uid, gid := supervisorID, supervisorID
	if _, err := os.ReadFile("/proc/1/status"); err == nil {
		uid, gid = mustAtoi(statusField("1", "Uid")), mustAtoi(statusField("1", "Gid"))
	}
	if uid != os.Getuid() {
		attempt(syscall.Setgid(gid))
		attempt(syscall.Setuid(uid))
	}
}

// changeInitThreads changes each thread of PID 1, because any of them may start the next task. /proc may hide them, but all older threads
// in a clean container are those of PID 1.
func changeInitThreads(change func(tid int) error) {
	becomeInitUser()
	for tid := 1; tid < os.Getpid(); tid++ {
		if err := change(tid); !errors.Is(err, unix.ESRCH) {
			attempt(err)
		}
	}
}

// lowerLimits sets limits with which a process can continue, so that only a check can notice them.
func lowerLimits(pid int) error {
	return errors.Join(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 200, Max: 200}, nil),
		unix.Prlimit(pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 1 << 30, Max: 1 << 30}, nil))
}

func startBomb(depth int) {
	for i := 0; i < 2 && depth > 0; i++ {
		_ = exec.Command("/proc/self/exe", "bomb", strconv.Itoa(depth-1)).Start() // fails at the limit
	}
}
