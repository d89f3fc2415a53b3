package supervisor

import (
	"bytes"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
)

// LeftConnections is the Left of an [End] if TCP connections are open in the container's network or still
// remembered by the kernel. The host's network always has some.
const LeftConnections = "connections"

// residueChecker reads the traces that a program can leave in its container other than processes and files. Its files
// stay open: they are read after every program.
type residueChecker struct {
	ipc     map[string]int // System V's tables, by their content
	queues  int            // directory of POSIX message queues; -1 if none is mounted
	sockets int
}

func newResidueChecker() (*residueChecker, error) {
	t := &residueChecker{ipc: map[string]int{}}
	var err error
	for kind, path := range map[string]string{
		"shared memory": "/proc/sysvipc/shm", "semaphores": "/proc/sysvipc/sem", "message queues": "/proc/sysvipc/msg",
	} {
		if t.ipc[kind], err = unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
			return nil, fmt.Errorf("open %s: %w", path, err)
		}
	}
	if t.sockets, err = unix.Open("/proc/net/sockstat", unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
		return nil, fmt.Errorf("open the table of sockets: %w", err)
	}
	if t.queues, err = unix.Open("/dev/mqueue", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err != nil {
		t.queues = -1
	}
	return t, nil
}

// find returns the kind of a trace, "" if there is none. No program is running. A table that cannot be read
// counts as a trace.
func (t *residueChecker) find() string {
	var buf [4096]byte
	for kind, fd := range t.ipc {
		n, err := unix.Pread(fd, buf[:], 0)
		if err != nil || bytes.Count(buf[:n], []byte("\n")) != 1 { // the first line is the header
			return kind
		}
	}
	if t.queues >= 0 {
		if empty, err := rmtree.Empty(t.queues); err != nil || !empty {
			return "message queues"
		}
	}
	n, err := unix.Pread(t.sockets, buf[:], 0)
	if err != nil || countTCPConnections(buf[:n]) != 0 {
		return LeftConnections
	}
	return ""
}

// countTCPConnections returns how many TCP connections of this network namespace are open or in TIME-WAIT: a program
// cannot listen on their addresses immediately. It is -1 if the count cannot be read. The format is "TCP: inuse N
// orphan N tw N alloc N mem N"; orphans counts the whole machine's.
func countTCPConnections(sockstat []byte) int {
	for line := range bytes.Lines(sockstat) {
		f := bytes.Fields(line)
		if len(f) < 7 || string(f[0]) != "TCP:" || string(f[1]) != "inuse" || string(f[5]) != "tw" {
			continue
		}
		open, err := strconv.Atoi(string(f[2]))
		timeWait, err2 := strconv.Atoi(string(f[6]))
		if err != nil || err2 != nil {
			return -1
		}
		return open + timeWait
	}
	return -1
}
