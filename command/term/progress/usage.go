package progress

import (
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// A request is far too high if it is wasteFactor times the peak, and at least minWaste more. Smaller amounts rarely limit how many
	// tasks fit on a node.
	wasteFactor = 4
	minWaste    = 512 << 20
	// tightPercent of the limit leaves too little for a slightly larger input.
	tightPercent = 90
	// minTaskMs is the mean duration below which CPU time is mostly that of starting the task.
	minTaskMs = 1000
	// growthFactor is the ratio of the suggested maximum to the current memory: three doublings.
	growthFactor = 8
)

// highestPeak returns the peak memory of any attempt. s.Usage has only the last attempt of each partition.
func highestPeak(s sheaf.RunSummary) (peak int64) {
	if s.Usage != nil {
		peak = s.Usage.PeakMem
	}
	if s.Totals != nil {
		peak = max(peak, s.Totals.PeakMem)
	}
	return peak
}

// printUsage prints the peak memory and CPU time of a run.
func printUsage(w io.Writer, s sheaf.RunSummary) {
	u, peak := s.Usage, highestPeak(s)
	if u == nil && peak > 0 {
		fmt.Fprintln(w, "used: peak memory", phrase.Bytes(peak))
	}
	if u == nil || peak == 0 && u.CPUMs == 0 {
		return
	}
	var parts []string
	if peak > 0 {
		limit, by := "", fmt.Sprint("partition ", u.PeakPartition)
		if peak > u.PeakMem {
			by = "the highest of any attempt"
		}
		if u.Memory > 0 {
			limit = " of " + phrase.Bytes(int64(u.Memory))
		}
		parts = append(parts, fmt.Sprintf("peak memory %s%s (%s)", phrase.Bytes(peak), limit, by))
	}
	cpu := "CPU time " + output.Duration(time.Duration(u.CPUMs)*time.Millisecond)
	if u.DurationMs > 0 {
		cpu += fmt.Sprintf(" (%.1f cores per task)", float64(u.CPUMs)/float64(u.DurationMs))
	}
	fmt.Fprintln(w, "used:", strings.Join(append(parts, cpu), ", "))
}

// usageHints returns advice on the requests of a finished run. runArgs is as for PrintOutcome.
func usageHints(ui *output.UI, s sheaf.RunSummary, runArgs string) (hints []string) {
	u := s.Usage
	if u == nil {
		return nil
	}
	peak := sheaf.Size(highestPeak(s))
	memory := func(size sheaf.Size) string { return ui.Setting("resources.memory", size.String()) }
	switch {
	case u.Memory == 0:
	case u.Killed > 0:
		return killedHints(ui, s, runArgs)
	case s.Status != sheaf.RunSucceeded || s.Partitions.Reused > 0 || peak == 0: // partitions that did not run may need more
	case u.MemoryChanged:
		hints = append(hints, fmt.Sprintf("some partitions needed more memory: %s saves their failed attempts",
			memory(min(u.Memory, headroom(peak)))))
	case u.Memory >= wasteFactor*peak && u.Memory-peak >= minWaste:
		hints = append(hints, fmt.Sprintf("tasks used at most %s of %s: with %s, more of them fit on a node",
			peak.Rounded(), u.Memory.Rounded(), memory(headroom(peak))))
	case sheaf.Size(u.PeakMem)*100 >= u.Memory*tightPercent:
		hints = append(hints, fmt.Sprintf("partition %d used %s of %s, which may include cached files: %s leaves room for larger inputs",
			u.PeakPartition, sheaf.Size(u.PeakMem).Rounded(), u.Memory.Rounded(), memory(max(2*u.Memory, headroom(peak)))))
	}
	isMeasurable := u.CPUMs > 0 && u.DurationMs >= int64(u.Partitions)*minTaskMs
	if u.Cores == 0 || !isMeasurable || s.Status != sheaf.RunSucceeded {
		return hints
	}
	used := float64(u.CPUMs) / float64(u.DurationMs)
	need := max(1, int(math.Round(used)))
	if u.Cores >= wasteFactor*need || need >= 2*u.Cores {
		hints = append(hints, fmt.Sprintf("tasks used %.1f cores on average and reserved %d: %s fits better",
			used, u.Cores, ui.Setting("resources.cores", fmt.Sprint(need))))
	}
	return hints
}

// killedHints returns the ways to give more memory to partitions that were killed for it.
func killedHints(ui *output.UI, s sheaf.RunSummary, runArgs string) (hints []string) {
	u := s.Usage
	switch {
	case len(s.Regions) > 0:
		return []string{"more memory:     submit the job again with " + ui.Setting("resources.memory", (2*u.Memory).String())}
	case u.MaxMemory > u.Memory && s.Status != sheaf.RunFailed:
		return nil
	case u.MaxMemory > u.Memory && s.Partitions.Cancelled == 0:
		return []string{fmt.Sprintf("the memory could not grow beyond %s: no available node has more", u.Memory.Rounded())}
	case runArgs != "" && !ui.OwnsRuns:
		hints = append(hints, fmt.Sprintf("more memory:     agent job retry %s -memory %s", runArgs, 2*u.Memory))
	default:
		hints = append(hints, "more memory:     "+ui.Setting("resources.memory", (2*u.Memory).String()))
	}
	return append(hints, "or as needed:    "+ui.Setting("retry.max_memory", (growthFactor*u.Memory).String()))
}

// headroom returns the smallest power of two that is at least one and a half times the peak, from 64 MiB on.
func headroom(peak sheaf.Size) sheaf.Size {
	size := sheaf.Size(64 << 20)
	for size < peak+peak/2 {
		size *= 2
	}
	return size
}
