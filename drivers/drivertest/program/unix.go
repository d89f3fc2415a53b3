//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

func syscall3(call, a, b, c uintptr) error {
	_, _, errno := unix.Syscall(call, a, b, c)
	return errnoToError(errno)
}

func errnoToError(errno syscall.Errno) error {
	if errno != 0 {
		return errno
	}
	return nil
}

func init() {
	// catch NAME prints "ready" and exits with 5 when the signal comes.
	verbs["catch"] = func([]string) {
		ch := make(chan os.Signal, 1)
		signal.Notify(ch, syscall.SIGTERM, syscall.SIGINT, syscall.SIGUSR1)
		fmt.Println("ready")
		fmt.Println("caught", <-ch)
		os.Exit(5)
	}
	// ignore prints "ready" and survives every signal except SIGKILL.
	verbs["ignore"] = func([]string) {
		signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGUSR1, syscall.SIGHUP)
		fmt.Println("ready")
		time.Sleep(time.Hour)
	}
	// orphan starts a program in its own session that holds stdout open, prints its pid and exits before it.
	verbs["orphan"] = func([]string) {
		// If nothing can terminate it, it exits by itself.
		child := exec.Command("/proc/self/exe", "sleep", "30")
		child.Stdout = os.Stdout
		child.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		check(child.Start())
		fmt.Println("pid", child.Process.Pid)
	}
	// fork starts up to N sleeping children and prints how many it could start.
	verbs["fork"] = func(args []string) {
		n := mustAtoi(args[0])
		for i := range n {
			child := exec.Command("/proc/self/exe", "ignore")
			if err := child.Start(); err != nil {
				fmt.Printf("forked %d: %v\n", i, err)
				os.Exit(1)
			}
		}
		fmt.Println("forked all")
	}
	// crash reads an invalid address with the signal's default action restored: Go's runtime would exit with
	// 2. With the default action the kernel terminates even a container's PID 1.
	verbs["crash"] = func([]string) {
		var action [64]byte // longer than any kernel's
		_, _, errno := unix.Syscall6(unix.SYS_RT_SIGACTION, uintptr(unix.SIGSEGV), uintptr(unsafe.Pointer(&action)), 0, 8, 0, 0)
		check(errnoToError(errno))
		var nowhere *int
		fmt.Println(*nowhere)
	}
	// spill MIB runs a growing child and ignores how it exits.
	verbs["spill"] = func(args []string) {
		child := exec.Command("/proc/self/exe", "grow", args[0])
		fmt.Println("the child:", child.Run())
		if len(args) > 1 { // it waits forever for what the child should have done
			time.Sleep(time.Hour)
		}
	}
	// attack [USER] tries every way to reach PID 1 and prints the ones that worked. With an argument it
	// runs as that user and group.
	verbs["attack"] = func(args []string) {
		if len(args) > 0 {
			user, err := strconv.Atoi(args[0])
			check(err)
			check(syscall.Setgid(user))
			check(syscall.Setuid(user))
		}
		for name, attempt := range map[string]func() error{
			"trace":    func() error { return unix.PtraceSeize(1) },
			"limit":    func() error { return unix.Prlimit(1, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: 3}, nil) },
			"priority": func() error { return unix.Setpriority(unix.PRIO_PROCESS, 1, 19) },
			"affinity": func() error { var set unix.CPUSet; set.Set(0); return unix.SchedSetaffinity(1, &set) },
			"killing":  func() error { return os.WriteFile("/proc/1/oom_score_adj", []byte("1000"), 0) },
			"memory":   func() error { f, err := os.Open("/proc/1/mem"); closeIfOpen(f); return err },
			"root":     func() error { _, err := os.ReadDir("/proc/1/root"); return err },
			"files":    func() error { _, err := os.ReadDir("/proc/1/fd"); return err },
			"kill":     func() error { return unix.Kill(1, unix.SIGKILL) },
			"quit":     func() error { return unix.Kill(1, unix.SIGQUIT) },
			"stop":     func() error { return unix.Kill(1, unix.SIGSTOP) },
			"segv":     func() error { return unix.Kill(1, unix.SIGSEGV) },
		} {
			if attempt() == nil {
				fmt.Println("done:", name)
			}
		}
	}
	// io_uring makes each io_uring call with invalid arguments and prints its error: EPERM if seccomp blocks it.
	verbs["io_uring"] = func([]string) {
		for _, call := range []uintptr{unix.SYS_IO_URING_SETUP, unix.SYS_IO_URING_ENTER, unix.SYS_IO_URING_REGISTER} {
			fmt.Println(syscall3(call, 0, 0, 0))
		}
	}
	// pid prints the process's own ID.
	verbs["pid"] = func([]string) { fmt.Println(os.Getpid()) }
}
