package cgroup

import (
	"os"
	"strconv"
	"strings"
	"syscall"
)

// peakAccuracy is how much memory of earlier programs may blur a measurement.
const peakAccuracy = 16 << 20

// baseline is the state of a group when a measurement began.
type baseline struct {
	floor        int64 // bytes in use: pages of files that earlier programs left
	stickyPeak   bool  // the kernel cannot reset the peak: v2 before Linux 6.12
	previousPeak int64 // with stickyPeak: a lower peak is unknown
}

// Reset starts a new measurement.
func (g *Group) Reset() {
	g.baseline = baseline{floor: max(readInt(g.usage), 0)}
	if g.peak == nil {
		return
	}
	if _, err := g.peak.WriteAt([]byte("0"), 0); err != nil {
		g.baseline.stickyPeak, g.baseline.previousPeak = true, readInt(g.peak)
	}
}

// Peak returns the peak memory use since the last Reset, in bytes, less the memory in use at that time; 0 if it is
// not known.
func (g *Group) Peak() int64 {
	peak := readInt(g.peak)
	if peak <= g.baseline.previousPeak || g.reclaimed(peak) {
		return 0
	}
	return max(peak-g.baseline.floor, 0)
}

// reclaimed reports whether the program may have used memory that is also part of the floor: near the limit the
// kernel frees the pages of earlier programs.
func (g *Group) reclaimed(peak int64) bool {
	limit := g.memoryLimit(g.limits)
	return g.baseline.floor > g.base+peakAccuracy && limit > 0 && peak > limit-limit/16
}

// Measures reports whether the next program's peak will be known, if it uses more memory than accuracy. If not, that
// program needs a new group.
func (g *Group) Measures() bool {
	return g.peak == nil || readInt(g.usage) <= peakAccuracy && (!g.baseline.stickyPeak || readInt(g.peak) <= peakAccuracy)
}

// Events returns the counts since the group was created. They only grow.
func (g *Group) Events() Events {
	return Events{OOMKills: readKeyedInt(g.oomEvents, "oom_kill"), PidsMax: readKeyedInt(g.pidsEvents, "max")}
}

// readInt reads a file that contains one number; -1 if it cannot.
func readInt(f *os.File) int64 {
	var buf [32]byte
	n := readOnce(f, buf[:])
	v, err := strconv.ParseInt(strings.TrimSpace(string(buf[:n])), 10, 64)
	if err != nil {
		return -1
	}
	return v
}

// readKeyedInt reads the value of name from a file of "name value" lines; 0 if it is missing.
func readKeyedInt(f *os.File, name string) int64 {
	var buf [512]byte
	n := readOnce(f, buf[:])
	for line := range strings.Lines(string(buf[:n])) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if key == name {
			v, _ := strconv.ParseInt(value, 10, 64) // the kernel writes numbers
			return v
		}
	}
	return 0
}

// readOnce reads a short file from its beginning; 0 bytes if it cannot. ReadAt would read again to find the end.
func readOnce(f *os.File, buf []byte) (n int) {
	if conn, err := f.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { n, _ = syscall.Pread(int(fd), buf, 0) })
	}
	return max(n, 0)
}
