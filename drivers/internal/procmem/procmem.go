// Package procmem measures the memory of processes where no cgroup does. It counts anonymous and shared memory, but no mapped files: the
// kernel can reclaim those.
package procmem

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// FirstInterval is the time between samples of an execution with a limit. A program allocates about 100 MiB in that time.
	FirstInterval = 50 * time.Millisecond
	// maxInterval is what the interval grows to without a limit: then only the peak is of interest.
	maxInterval = time.Second
	// duty is the minimum ratio of the interval to the time that a sample takes.
	duty = 20
)

// Meter follows the memory of one execution.
type Meter struct {
	Limit    int64 // in bytes; 0 is none
	Peak     int64
	Exceeded bool

	interval time.Duration
}

// Sample measures the processes that list returns, and returns the time until the next sample.
func (m *Meter) Sample(list func() []int) time.Duration {
	begin := time.Now()
	used := m.Measure(list())
	m.interval = max(m.interval, FirstInterval)
	if m.Limit == 0 {
		m.interval = min(2*m.interval, maxInterval)
	} else if used > m.Limit {
		m.Exceeded = true
	}
	return max(m.interval, min(duty*time.Since(begin), maxInterval))
}

// Measure returns the memory of some processes, and updates Peak. It may change pids.
func (m *Meter) Measure(pids []int) int64 {
	used := sumFields(pids, "status", "RssAnon:", "RssShmem:") << 10
	if used > m.Peak && len(pids) > 1 { // forks share pages; counting them once is slow
		if exact := sumFields(slices.DeleteFunc(pids, sharesParentMemory), "smaps_rollup", "Pss_Anon:", "Pss_Shmem:") << 10; exact > 0 {
			used = min(used, exact)
		}
	}
	m.Peak = max(m.Peak, used)
	return used
}

// sumFields adds up the numbers of fields in a file of /proc/PID. Sizes there are in KiB.
func sumFields(pids []int, file string, names ...string) (sum int64) {
	for _, pid := range pids {
		text, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/" + file) // it may have exited
		for _, name := range names {
			_, rest, _ := bytes.Cut(text, []byte("\n"+name))
			value, _, _ := bytes.Cut(rest, []byte("\n"))
			n, _ := strconv.ParseInt(string(bytes.Trim(value, " \tkB")), 10, 64)
			sum += n
		}
	}
	return sum
}

// sharesParentMemory reports whether a process is between vfork and exec. All memory of its parent then appears as its own too.
func sharesParentMemory(pid int) bool {
	const kcmpVM = 1 // see kcmp(2)
	parent := sumFields([]int{pid}, "status", "PPid:")
	order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(pid), uintptr(parent), kcmpVM, 0, 0, 0)
	return errno == 0 && order == 0
}
