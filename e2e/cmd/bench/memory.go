package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// anonymousPSS returns the anonymous part of the proportional set size of a process and its descendants, in bytes: the
// memory that only they use.
func anonymousPSS(pid int) (int64, error) { return sumProcField(pid, "smaps_rollup", "Pss_Anon:") }

// totalPSS returns the whole proportional set size of a process and its descendants, in bytes. It includes the
// binary's pages, divided among the processes that map them.
func totalPSS(pid int) (int64, error) { return sumProcField(pid, "smaps_rollup", "Pss:") }

// sumProcField sums a line of a file in /proc/PID, in kB, over a process and its descendants.
func sumProcField(pid int, file, key string) (int64, error) {
	tree, err := descendants(pid)
	if err != nil {
		return 0, err
	}
	var sum int64
	for i, p := range tree {
		content := readField(fmt.Sprintf("/proc/%d/%s", p, file), key)
		kb, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(content, "kB")), 10, 64)
		if err != nil {
			if i > 0 {
				continue // a child that has ended
			}
			return 0, fmt.Errorf("read the memory of process %d: it has exited, or the kernel does not report it", p)
		}
		sum += kb << 10
	}
	return sum, nil
}

// descendants lists a process, which comes first, and all processes that it started.
func descendants(pid int) ([]int, error) {
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	children := map[int][]int{}
	for _, path := range stats {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // it has ended
		}
		// The name in parentheses may contain any characters; the state and the parent follow it.
		_, rest, ok := strings.Cut(string(b[max(0, strings.LastIndexByte(string(b), ')')):]), ") ")
		f := strings.Fields(rest)
		if !ok || len(f) < 2 {
			continue
		}
		child, err1 := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		parent, err2 := strconv.Atoi(f[1])
		if err1 == nil && err2 == nil {
			children[parent] = append(children[parent], child)
		}
	}
	tree := []int{pid}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children[tree[i]]...)
	}
	return tree, nil
}

// sample is the memory use at one moment of a run.
type sample struct {
	done   float64 // share of the partitions that have ended
	memory float64 // bytes
}

// floors divides the run after the share from into equal intervals, and returns the lowest memory of each: the memory in use without
// garbage and without batches in transit. It omits intervals without a sample.
func floors(samples []sample, from float64, intervals int) []sample {
	minima := make([]sample, intervals)
	for i := range minima {
		minima[i] = sample{done: from + (1-from)*(float64(i)+0.5)/float64(intervals), memory: math.Inf(1)}
	}
	for _, s := range samples {
		if s.done >= from {
			i := min(intervals-1, int((s.done-from)/(1-from)*float64(intervals)))
			minima[i].memory = min(minima[i].memory, s.memory)
		}
	}
	return slices.DeleteFunc(minima, func(s sample) bool { return math.IsInf(s.memory, 1) })
}

// growth fits a line through the floors of the samples after the share from, and returns its memory at from and at the
// end. The heap's ups and downs between collections exceed the growth by a leak, but a leak raises the floor.
func growth(samples []sample, from float64) (begin, end float64, ok bool) {
	var n, sx, sy, sxx, sxy float64
	for _, s := range floors(samples, from, floorIntervals) {
		n++
		sx, sy = sx+s.done, sy+s.memory
		sxx, sxy = sxx+s.done*s.done, sxy+s.done*s.memory
	}
	d := n*sxx - sx*sx
	if n < floorIntervals || d == 0 {
		return 0, 0, false
	}
	slope := (n*sxy - sx*sy) / d
	fit := func(x float64) float64 { return sy/n + slope*(x-sx/n) }
	return fit(from), fit(1), true
}

// floorIntervals is how many parts the last half of a run is divided into: each is long enough to contain an undisturbed
// moment, and there are enough of them to fit a line.
const floorIntervals = 4
