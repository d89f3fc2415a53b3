// Package residue finds what a task has left in a pooled container, other than processes and the files of its mounts. The next task must
// not get a container that has any.
package residue

import (
	"bytes"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// connections is the residue of TCP connections that are open, or that the kernel still remembers.
const connections = "connections"

// Matters reports whether a result of [Baseline.Find] prevents the reuse of a container. The connections of the host's network are the
// machine's, and it always has some.
func Matters(found string, isHostNetwork bool) bool {
	return found != "" && (found != connections || !isHostNetwork)
}

// Baseline is the state of a new container. PID 1 must create and use it on the locked thread that starts the tasks, because they inherit
// the settings of that thread.
type Baseline struct{ probes []probe }

type probe struct {
	kind  string
	read  func() string
	clean string
}

// NewBaseline reads the state. memoryDirs are the directories that tasks may write to, and that nobody else resets.
func NewBaseline(memoryDirs ...string) *Baseline {
	sockets, dirs := openTable("/proc/net/sockstat"), append([]string{"/dev/mqueue"}, memoryDirs...)
	b := &Baseline{[]probe{
		{kind: "settings of PID 1", read: inheritedSettings},
		{kind: "shared memory", read: openTable("/proc/sysvipc/shm")},
		{kind: "semaphores", read: openTable("/proc/sysvipc/sem")},
		{kind: "message queues", read: openTable("/proc/sysvipc/msg")},
		{kind: "files in memory", read: func() string { return describeDirs(dirs) }},
		{kind: connections, read: func() string { return strconv.Itoa(countTCPConnections([]byte(sockets()))) }}, // last: see Matters
	}}
	for i := range b.probes {
		b.probes[i].clean = b.probes[i].read()
	}
	return b
}

// Find returns the kind of a residue, or "". No task may be running.
func (b *Baseline) Find() string {
	for _, p := range b.probes {
		if p.read() != p.clean {
			return p.kind
		}
	}
	return ""
}

// openTable returns a function that reads the beginning of a file of the kernel. The file stays open, since it is read after every task.
func openTable(path string) func() string {
	fd, _ := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0) // if the kernel has no such table, it has no such objects
	return func() string {
		var buf [4096]byte
		n, _ := unix.Pread(fd, buf[:], 0) // an error differs from any table
		return string(buf[:max(n, 0)])
	}
}

// describeDirs describes the files below those of some directories that are writable, without other mounts.
func describeDirs(dirs []string) string {
	var state strings.Builder
	for _, top := range dirs {
		var st unix.Stat_t
		if unix.Access(top, unix.W_OK) != nil || unix.Stat(top, &st) != nil {
			continue
		}
		_ = filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
			if state.WriteString(path); err != nil || !e.IsDir() && !e.Type().IsRegular() {
				return nil //nolint:nilerr // its name is all that a task could see
			}
			var own unix.Stat_t
			if unix.Lstat(path, &own) != nil || own.Dev != st.Dev {
				if e.IsDir() {
					return fs.SkipDir
				}
				return nil
			}
			if fmt.Fprintln(&state, own.Mode); !e.IsDir() {
				fmt.Fprintln(&state, own.Size, own.Ctim)
			}
			return nil
		})
	}
	return state.String()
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
