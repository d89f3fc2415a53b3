package exec

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/drivers/proctree"
)

const (
	// sampleInterval is the time between samples of an execution with a limit. A program allocates about 100 MiB in that time.
	sampleInterval = 50 * time.Millisecond
	// maxSampleInterval is what the interval grows to without a limit: then only the peak is of interest.
	maxSampleInterval = time.Second
	// sampleDuty is the minimum ratio of the interval to the time that a sample takes.
	sampleDuty = 20
)

// sampler measures the memory of an execution on machines without cgroups, and kills it over its limit. It counts anonymous and
// shared memory, but no mapped files: the kernel can reclaim those. It also raises the OOM scores of the processes that it finds, so
// programs that end before the first sample do not pay for that.
type sampler struct {
	execution *execution
	orphans   *orphanReaper // may be nil
	pid       int
	limit     int64 // 0 is none

	mu       sync.Mutex
	timer    *time.Timer // nil once stopped
	interval time.Duration
	raised   []int // the processes of the last sample
	peak     int64
	exceeded bool
}

func startSampler(e *execution, orphans *orphanReaper, pid int, limit int64) *sampler {
	s := &sampler{execution: e, orphans: orphans, pid: pid, limit: limit, interval: sampleInterval}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer = time.AfterFunc(s.interval, s.sample)
	return s
}

// stop returns the highest sample, and whether the execution was killed for it.
func (s *sampler) stop() (peak int64, exceeded bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer.Stop()
	s.timer = nil
	return s.peak, s.exceeded
}

func (s *sampler) sample() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil {
		return
	}
	begin := time.Now()
	pids := proctree.List(s.pid)
	for _, orphan := range s.orphans.inSession(s.pid) {
		pids = append(pids, proctree.List(orphan)...)
	}
	for _, pid := range pids {
		if !slices.Contains(s.raised, pid) {
			_ = oomscore.Raise(pid) // fails if it has exited
		}
	}
	s.raised = slices.Clone(pids)
	used := sumFields(pids, "status", "RssAnon:", "RssShmem:")
	if used > s.peak && len(pids) > 1 { // forks share pages; counting them once is slow
		if exact := sumFields(slices.DeleteFunc(pids, sharesParentMemory), "smaps_rollup", "Pss_Anon:", "Pss_Shmem:"); exact > 0 {
			used = min(used, exact)
		}
	}
	s.peak = max(s.peak, used)
	switch {
	case s.limit == 0:
		s.interval = min(2*s.interval, maxSampleInterval)
	case used > s.limit:
		s.exceeded = true
		s.execution.sendSignal(syscall.SIGKILL)
		return
	}
	s.timer.Reset(max(s.interval, min(sampleDuty*time.Since(begin), maxSampleInterval)))
}

// sumFields adds up fields of a file in /proc/PID, which are in KiB, and returns bytes.
func sumFields(pids []int, file string, names ...string) (sum int64) {
	for _, pid := range pids {
		text, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/" + file) // it may have exited
		for _, name := range names {
			_, rest, _ := bytes.Cut(text, []byte("\n"+name))
			number, _, _ := bytes.Cut(rest, []byte("kB"))
			kib, _ := strconv.ParseInt(string(bytes.TrimSpace(number)), 10, 64)
			sum += kib << 10
		}
	}
	return sum
}

// sharesParentMemory reports whether a process is between vfork and exec. All memory of its parent then appears as its own too.
func sharesParentMemory(pid int) bool {
	const kcmpVM = 1 // see kcmp(2)
	order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(pid), uintptr(statField(pid, statParent)), kcmpVM, 0, 0, 0)
	return errno == 0 && order == 0
}
