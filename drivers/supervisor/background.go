package supervisor

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/background"
)

// maxBackgroundPollMs bounds the delay until the end of a background process is noticed.
const maxBackgroundPollMs = 50

// awaitBackground waits until the session of a program that has exited is empty. If a signal from the driver cuts that short, the program
// has not succeeded: its files may be incomplete.
func (s *initProcess) awaitBackground(f *processTree, waiting *background.Wait) error {
	inSession := func(pid int) bool {
		id, err := unix.Getsid(pid)
		return err == nil && id == f.program && !isZombie(pid)
	}
	var last []int
	for ms := 1; ; ms = min(2*ms, maxBackgroundPollMs) {
		if err := f.reap(); err != nil {
			return err
		}
		pids, err := listProcesses()
		if err != nil {
			return err
		}
		// A process may fork and exit during the search, so only a list without new ones is reliable.
		busy := slices.ContainsFunc(pids, inSession)
		if len(pids) == 0 && f.alone() || !busy && len(pids) > 0 && slices.Equal(pids, last) {
			return nil
		}
		last = pids
		if busy {
			last = nil
		}
		if busy && f.signal != 0 {
			if f.end.Status == 0 {
				f.end.Status = uint32(f.signal)
			}
			return nil
		}
		if i := slices.IndexFunc(pids, inSession); i >= 0 && waiting.HasExpired(pids[i]) {
			f.end.Status = cmp.Or(f.end.Status, background.ExitCode<<8)
			return nil
		}
		if n, err := unix.Poll([]unix.PollFd{{Fd: int32(s.socket), Events: unix.POLLIN}}, ms); err != nil && !errors.Is(err, unix.EINTR) {
			return err
		} else if n <= 0 {
			continue
		}
		signals, err := s.readSignals()
		if err != nil {
			return err
		}
		if len(signals) > 0 {
			f.signal = signals[0]
		}
	}
}

// isZombie reports whether all threads of a process have exited, and its parent has not waited for it.
func isZombie(pid int) bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status") // the next search notices that it is gone
	return strings.Contains(string(status), "\nState:\tZ") && strings.Contains(string(status), "\nThreads:\t1\n")
}

// alone reports whether the supervisor has no children.
func (f *processTree) alone() bool {
	_, err := f.wait(unix.WNOHANG)
	return errors.Is(err, unix.ECHILD)
}

// listProcesses returns the processes of the container, except for the supervisor.
func listProcesses() (pids []int, err error) {
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil && pid != 1 {
			pids = append(pids, pid)
		}
	}
	return pids, err
}
