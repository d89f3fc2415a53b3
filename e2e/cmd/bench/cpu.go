package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// clockTick is the unit in which the kernel reports the CPU time of ended processes, on every machine.
const clockTick = time.Second / 100

// cpuTime returns the CPU time of a process and its descendants, including ended ones that it has waited for.
func cpuTime(pid int) time.Duration {
	tree, err := descendants(pid)
	if err != nil {
		return 0
	}
	var sum time.Duration
	for _, p := range tree {
		sum += ownCPUTime(p)
		_, stat, _ := strings.Cut(readTrimmed(fmt.Sprintf("/proc/%d/stat", p)), ") ")
		for i, f := range strings.Fields(stat) {
			if n, err := strconv.ParseInt(f, 10, 64); err == nil && (i == 13 || i == 14) { // cutime, cstime
				sum += time.Duration(n) * clockTick
			}
		}
	}
	return sum
}

// ownCPUTime returns the CPU time of one process, or 0 if it has ended.
func ownCPUTime(pid int) time.Duration {
	var own unix.Timespec
	if unix.ClockGettime(cpuClockID(pid), &own) != nil {
		return 0
	}
	return time.Duration(own.Nano())
}

// cpuClockID returns the clock of a process's total CPU time, like clock_getcpuclockid(3). It has nanoseconds,
// while /proc has ticks.
func cpuClockID(pid int) int32 {
	const scheduled = 2
	return int32(^pid<<3 | scheduled)
}

// addCPU adds a figure of the CPU time per partition that the agent and its children used for n partitions of a kind.
// Unlike a rate, it is about the same on a busy machine. The agent must have stopped.
func (b *bench) addCPU(a *process, kind string, n int) {
	s := a.State()
	b.add(Figure{Name: "total CPU time per " + kind,
		Value: float64((s.UserTime() + s.SystemTime()).Microseconds()) / float64(n), Unit: "µs", AtMost: true})
}
