package wasm

import (
	"errors"
	"fmt"
	"os"

	"github.com/landlock-lsm/go-landlock/landlock"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/oomscore"
)

// A worker is the second barrier around a guest, after wazero and guestfs: a guest that escapes both is in a
// process with little access.

const (
	// workerFiles bounds a worker's descriptors, including its guest's open files.
	workerFiles = 1024
	// workerData bounds a worker's writable mappings other than its guest's memory and its mappings at the start:
	// Go's heap (mapped 64 MiB at a time), the guest's call stack and tables.
	workerData = 256 << 20
	// compilerData is the same bound during the compilation of a module. Go's own distribution, compiled to a
	// module, stays far below it.
	compilerData = 4 << 30
)

// tieToDriver has the kernel kill this process when the other end of the pipe fd closes, whatever the process
// is doing: a guest in an endless loop can keep Go's scheduler from running anything else. Nothing is ever
// written to that pipe.
func tieToDriver(fd uintptr) error {
	for _, set := range []struct{ cmd, arg int }{
		{unix.F_SETOWN, os.Getpid()},
		{unix.F_SETSIG, int(unix.SIGKILL)},
		{unix.F_SETFL, unix.O_ASYNC},
	} {
		if _, err := unix.FcntlInt(fd, set.cmd, set.arg); err != nil {
			return fmt.Errorf("tie worker to its driver: %w", err)
		}
	}
	// The driver may have exited before the signal was set up.
	gone := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	if n, _ := unix.Poll(gone, 0); n > 0 {
		return fmt.Errorf("tie worker to its driver: it has ended")
	}
	return nil
}

// restrict limits this process permanently.
func restrict(s setupMessage) error {
	if s.compiler { // other workers get the scores of their executions
		_ = oomscore.Raise(os.Getpid()) // without /proc the driver's score stays
	}
	for _, l := range []struct {
		resource int
		limit    uint64
	}{{unix.RLIMIT_NOFILE, workerFiles}, {unix.RLIMIT_CORE, 0}} {
		if err := unix.Setrlimit(l.resource, &unix.Rlimit{Cur: l.limit, Max: l.limit}); err != nil {
			return fmt.Errorf("limit worker: %w", err)
		}
	}
	if s.compiler { // at the hard limit the kernel sends SIGKILL
		seconds := uint64(compileCPU.Seconds())
		if err := unix.Setrlimit(unix.RLIMIT_CPU, &unix.Rlimit{Cur: seconds, Max: seconds}); err != nil && !errors.Is(err, unix.EPERM) {
			return fmt.Errorf("limit compiler: %w", err) // EPERM means that the limit is lower already
		}
	}
	if !s.confine {
		return nil
	}
	if s.ownDir != "" { // not part of the scope, which would grow to their common parent
		s.writable = append(s.writable, s.ownDir)
	}
	rules := []landlock.Rule{
		landlock.RODirs(s.readOnly...).IgnoreIfMissing(),
		landlock.RWDirs(s.writable...).IgnoreIfMissing().WithRefer(),
	}
	if err := landlock.V11.BestEffort().Restrict(rules...); err != nil {
		return fmt.Errorf("confine worker: %w", err)
	}
	return nil
}

// dataLimit sets RLIMIT_DATA, which counts private writable mappings, to the needs of the current work. It
// changes only the soft limit: a guest makes no system calls.
type dataLimit struct {
	start   uint64 // bytes that this process had mapped before any guest
	current uint64
}

func newDataLimit() dataLimit { return dataLimit{start: statmBytes("self", statmData)} }

// set allows the given bytes beyond the mappings at the start.
func (l *dataLimit) set(bytes uint64) error {
	if l.current == bytes {
		return nil
	}
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_DATA, &old); err != nil {
		return fmt.Errorf("limit worker's memory: %w", err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_DATA, &unix.Rlimit{Cur: min(l.start+bytes, old.Max), Max: old.Max}); err != nil {
		return fmt.Errorf("limit worker's memory: %w", err)
	}
	l.current = bytes
	return nil
}

// canConfine reports whether the kernel has Landlock.
func canConfine() bool { return landlockABI() > 0 }

// landlockABI returns the kernel's version of Landlock, 0 without it. From version 4 on (Linux 6.7) it also rejects
// TCP connections.
func landlockABI() int {
	const createRulesetVersion = 1 // LANDLOCK_CREATE_RULESET_VERSION
	abi, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, createRulesetVersion)
	if errno != 0 {
		return 0
	}
	return int(abi)
}
